//! Node OUs: the organizational units that mark the role of an identity.
//!
//! With node OUs enabled, every identity of the MSP has exactly one such unit, certified by the configured chain. See
//! fabric-channel/CONTRACT.md#identity-validation, step 5.

use bytes::Bytes;

use crate::msp::identity_error::InvalidIdentity;
use crate::msp::version::MspVersion;

/// An organizational unit and the chain that certifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OuIdentifier {
    name: String,
    certifiers: Bytes,
}

impl OuIdentifier {
    pub(crate) fn new(name: &str, certifiers: &Bytes) -> Self {
        Self { name: name.to_owned(), certifiers: certifiers.clone() }
    }

    /// The unit's name as it appears in certificates.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The hash over the CA chain that certifies this unit. In an MSP's node OU it may be empty, and then any chain
    /// will do.
    #[must_use]
    pub fn certifiers(&self) -> &Bytes {
        &self.certifiers
    }
}

/// The node OUs of an MSP.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeOus {
    is_enabled: bool,
    client: Option<OuIdentifier>,
    peer: Option<OuIdentifier>,
    admin: Option<OuIdentifier>,
    orderer: Option<OuIdentifier>,
}

/// One flag for each role that a node OU can mark.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MarkedRoles {
    pub(crate) client: bool,
    pub(crate) peer: bool,
    pub(crate) admin: bool,
    pub(crate) orderer: bool,
}

impl NodeOus {
    /// Builds an MSP's node OUs. If no role has a unit, node OUs are disabled regardless of `enable`.
    pub(crate) fn new(
        enable: bool,
        client: Option<OuIdentifier>,
        peer: Option<OuIdentifier>,
        admin: Option<OuIdentifier>,
        orderer: Option<OuIdentifier>,
    ) -> Self {
        let has_units = [&client, &peer, &admin, &orderer].iter().any(|unit| unit.is_some());
        Self { is_enabled: enable && has_units, client, peer, admin, orderer }
    }

    /// True if identities are told apart by organizational units.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// True if an organizational unit makes an admin.
    pub(crate) fn marks_admins(&self) -> bool {
        self.is_enabled && self.admin.is_some()
    }

    /// The name of the organizational unit that marks admins. `None` if node OUs are disabled.
    pub(crate) fn admin_name(&self) -> Option<&str> {
        self.admin.as_ref().filter(|_| self.is_enabled).map(OuIdentifier::name)
    }

    /// The name of the organizational unit that marks peers. `None` if node OUs are disabled.
    #[must_use]
    pub fn peer_name(&self) -> Option<&str> {
        self.peer.as_ref().filter(|_| self.is_enabled).map(OuIdentifier::name)
    }

    /// The roles for which the MSP defines an organizational unit. No role is set if node OUs are disabled.
    pub(crate) fn marked(&self) -> MarkedRoles {
        let is_marked = |role: &Option<OuIdentifier>| self.is_enabled && role.is_some();
        MarkedRoles {
            client: is_marked(&self.client),
            peer: is_marked(&self.peer),
            admin: is_marked(&self.admin),
            orderer: is_marked(&self.orderer),
        }
    }

    /// The roles that an identity's organizational units mark, judged by their names and not by their CA chains. No
    /// role is set if node OUs are disabled.
    pub(crate) fn roles(&self, units: &[OuIdentifier]) -> MarkedRoles {
        let carries = |role: &Option<OuIdentifier>| {
            self.is_enabled && role.as_ref().is_some_and(|role| units.iter().any(|unit| unit.name == role.name))
        };
        MarkedRoles {
            client: carries(&self.client),
            peer: carries(&self.peer),
            admin: carries(&self.admin),
            orderer: carries(&self.orderer),
        }
    }

    /// Checks that exactly one of an identity's organizational units marks a role, and that the required CA chain
    /// certifies it. Passes if node OUs are disabled.
    pub(crate) fn check(&self, units: &[OuIdentifier], version: MspVersion) -> Result<(), InvalidIdentity> {
        if !self.is_enabled {
            return Ok(());
        }
        let mut marks = 0;
        for unit in units {
            let Some(role) = self.role_named(&unit.name, version) else {
                continue;
            };
            if !role.certifiers.is_empty() && role.certifiers != unit.certifiers {
                return Err(InvalidIdentity::CertifierMismatch);
            }
            marks += 1;
            if marks > 1 {
                return Err(InvalidIdentity::SeveralRoles);
            }
        }
        if marks == 0 {
            return Err(InvalidIdentity::NoRole);
        }
        Ok(())
    }

    /// The node OU with this name. If several roles share the name, MSP versions before 1.4.3 take the first and later
    /// ones the last.
    fn role_named(&self, name: &str, version: MspVersion) -> Option<&OuIdentifier> {
        let in_order = [&self.client, &self.peer, &self.admin, &self.orderer];
        let mut named = in_order.into_iter().flatten().filter(|role| role.name == name);
        if version < MspVersion::V1_4_3 { named.next() } else { named.next_back() }
    }
}
