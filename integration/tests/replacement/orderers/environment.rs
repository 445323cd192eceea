//! The environment variables that configure each orderer.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use integration::binary;
use integration::material::ORDERER_MSP_ID;

use super::Orderers;

impl Orderers {
    /// From their next start on, these nodes have this variable.
    pub fn set(&mut self, ids: RangeInclusive<u16>, name: &str, value: &str) {
        for id in ids {
            self.settings.entry(id).or_default().insert(name.to_owned(), value.to_owned());
        }
    }

    /// From its next start on, a node has the keys of another one in the folder.
    pub fn change_keys(&mut self, id: u16, whose: u16) {
        self.keys_of.insert(id, whose);
    }

    /// From its next start on, a node is where such an update says.
    pub fn move_to_new_place(&mut self, id: u16) {
        self.moved.insert(id);
    }

    /// What a deployer sets.
    pub fn environment(&self, id: u16) -> BTreeMap<String, String> {
        let whose = self.keys_of.get(&id).copied().unwrap_or(id);
        let (keys, data) = (self.keys.orderer(whose.into()), self.folder(id));
        let key = |name: &str| keys.join(name).display().to_string();
        let (mut certificate, mut private_key) = (key("tls/server.crt"), key("tls/server.key"));
        if let Some(new_tls) = self.new_tls.as_ref().filter(|_| self.moved.contains(&id)) {
            certificate = new_tls.certificate.display().to_string();
            private_key = new_tls.key.display().to_string();
        }
        let authority = self.authorities().display().to_string();
        let listens_at = if self.proxies.contains_key(&id) { self.new_port(id) } else { self.port_of(id) };
        let mut set = BTreeMap::from(
            [
                ("FABRIC_CFG_PATH", self.sample_file.display().to_string()),
                ("FABRIC_LOGGING_SPEC", "info".to_owned()),
                ("ORDERER_GENERAL_LISTENADDRESS", "127.0.0.1".to_owned()),
                ("ORDERER_GENERAL_LISTENPORT", listens_at.to_string()),
                ("ORDERER_GENERAL_LOCALMSPID", ORDERER_MSP_ID.to_owned()),
                ("ORDERER_GENERAL_LOCALMSPDIR", key("msp")),
                ("ORDERER_GENERAL_TLS_ENABLED", "true".to_owned()),
                ("ORDERER_GENERAL_TLS_CERTIFICATE", certificate.clone()),
                ("ORDERER_GENERAL_TLS_PRIVATEKEY", private_key.clone()),
                ("ORDERER_GENERAL_TLS_ROOTCAS", format!("[{authority}]")),
                ("ORDERER_GENERAL_BOOTSTRAPMETHOD", "none".to_owned()),
                ("ORDERER_CHANNELPARTICIPATION_ENABLED", "true".to_owned()),
                ("ORDERER_FILELEDGER_LOCATION", self.data(id).display().to_string()),
                ("ORDERER_CONSENSUS_WALDIR", data.join("wal").display().to_string()),
                ("ORDERER_CONSENSUS_SNAPDIR", data.join("snapshots").display().to_string()),
                ("ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE", certificate.clone()),
                ("ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY", private_key.clone()),
                ("ORDERER_ADMIN_LISTENADDRESS", format!("127.0.0.1:{}", self.admin(id))),
                ("ORDERER_OPERATIONS_LISTENADDRESS", format!("127.0.0.1:{}", self.operations(id))),
                ("ORDERER_METRICS_PROVIDER", "prometheus".to_owned()),
                ("ORDERER_ADMIN_TLS_ENABLED", self.has_admin_tls.to_string()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        if self.has_admin_tls {
            let more = [
                ("ORDERER_ADMIN_TLS_CERTIFICATE", certificate),
                ("ORDERER_ADMIN_TLS_PRIVATEKEY", private_key),
                ("ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED", "true".to_owned()),
                ("ORDERER_ADMIN_TLS_CLIENTROOTCAS", format!("[{authority}]")),
            ];
            set.extend(more.map(|(name, value)| (name.to_owned(), value)));
        }
        set.extend(self.settings.get(&id).cloned().unwrap_or_default());
        // Journals get a folder of their own, so that tests can take it away. Earlier releases look for them in the
        // same one. A network of Fabric's orderers keeps its settings.
        if self.sample_file == binary::workspace().join("configs") {
            let wal = set["ORDERER_CONSENSUS_WALDIR"].clone();
            set.entry("ORDERER_BFT_JOURNALDIR".to_owned()).or_insert(wal);
        }
        set
    }
}
