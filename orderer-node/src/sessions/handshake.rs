//! Checks the first message of a frontend's session, the hello, and lists the channels for the answer.

use std::sync::Arc;

use fabric_proto::ChannelId;
use frontend_shim::links::frame::{CHANNELS_MAX, Hello, Opened, Statement, VERSION};
use replica_host::tls::{ConnectionBinding, Spki};

use super::host::{Caller, SessionHost};
use super::rights::{FrontendClaim, Reader};
use crate::execution::joined::JoinedChannel;
use crate::tasks::aside;

impl SessionHost {
    /// Validates a frontend's hello, and returns the key of its TLS certificate and its identity as a reader. The
    /// certificate in the hello must be the one that authenticated the connection. A proof of an enrolment identity
    /// counts only if it signs `connection`.
    pub(super) async fn admit(
        &self,
        hello: &Hello,
        caller: &Caller,
        connection: Option<ConnectionBinding>,
    ) -> Result<(Spki, Arc<Reader>), String> {
        if hello.version != VERSION {
            return Err(format!("this node speaks version {VERSION} of the frontend protocol, not {}", hello.version));
        }
        if hello.group != self.view.group() {
            let difference = self.parameters.difference(&hello.terms, "frontend");
            let why = difference.map_or_else(String::new, |difference| format!(": {difference}"));
            return Err(format!("this node serves ordering group {}, not {}{why}", self.view.group(), hello.group));
        }
        if let Caller::Tls(certificate) = caller
            && certificate.as_ref() != hello.credential.certificate.as_ref()
        {
            return Err("the credential's certificate is not the one of this connection".to_owned());
        }
        let statement = connection.map(|connection| Statement::new(connection, &hello.credential.certificate));
        let claim = FrontendClaim { bodies: hello.bodies, proof: hello.proof.clone().zip(statement) };
        let reader = Reader::new(self, caller, Some(claim)).map_err(|error| error.to_string())?;
        // Check the caller's rights without blocking the runtime's other tasks. That can take long, because an invalid
        // proof of identity is verified once for each channel.
        aside(async { self.check_session(&reader) }).await.map_err(|refusal| refusal.to_string())?;
        // The frontend in this process needs no admission, whatever its certificate is.
        if let Caller::Tls(_) = caller {
            self.keyring.admit(&hello.credential).map_err(|error| error.to_string())?;
        }
        let owner = Spki::of_owner(&hello.credential.certificate_der()).map_err(|error| error.to_string())?;
        Ok((owner, Arc::new(reader)))
    }

    /// The open channels on which the caller has any right. The answer to its hello lists them.
    pub(super) fn opened(&self, caller: &Reader) -> Vec<Opened> {
        let channels = self.channels.list();
        let open = channels.iter().filter(|(_, channel)| *channel.open.borrow() && caller.right(channel).is_ok());
        open.filter_map(|(id, channel)| opened(id, channel)).take(CHANNELS_MAX).collect()
    }
}

pub(super) fn opened(id: &ChannelId, channel: &JoinedChannel) -> Option<Opened> {
    let genesis = channel.served.genesis_hash().ok().flatten()?;
    Some(Opened { channel: id.clone(), genesis, height: channel.ledger.height() })
}
