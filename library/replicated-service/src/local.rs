//! A service on one machine, for tutorials and tests.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use replica_host::disk::{DirDisk, private};
use service_protocol::membership::{Membership, MembershipBuilder};

use crate::client::ClientConfig;
use crate::error::Error;
use crate::files::{read_membership, write_membership};
use crate::key::SecretKey;
use crate::node_config::NodeConfig;

/// A folder with the keys, the membership and the data of members on the loopback interface.
///
/// The members' ids count from 1. One key is both the client and the administrator. In production each member has a
/// machine and a key of its own: see [`NodeConfig::new`].
///
/// While the group or a clone of it lives, no other group on the machine is given one of its ports. So keep the group
/// for as long as members may start. Each port is claimed with a UDP socket of the same number.
#[derive(Clone, Debug)]
pub struct LocalGroup {
    dir: PathBuf,
    membership: Membership,
    claims: Arc<Mutex<Vec<UdpSocket>>>,
}

impl LocalGroup {
    /// Makes keys for this many members in the folder, and chooses free ports.
    ///
    /// # Errors
    /// The folder holds a group already, or cannot be written.
    pub fn create(dir: impl AsRef<Path>, members: u32) -> Result<Self, Error> {
        Self::create_with(dir, members, |membership| membership)
    }

    /// Creates a group as [`Self::create`] does, and lets `change` edit the membership first.
    ///
    /// # Errors
    /// The folder holds a group already or cannot be written, or the membership cannot work.
    pub fn create_with(
        dir: impl AsRef<Path>,
        members: u32,
        change: impl FnOnce(MembershipBuilder) -> MembershipBuilder,
    ) -> Result<Self, Error> {
        let dir = dir.as_ref().to_owned();
        let client = SecretKey::generate()?;
        let mut membership = Membership::builder("local").administrator(client.public());
        let mut keys = vec![(dir.join(CLIENT_KEY), client)];
        let mut claims = Vec::new();
        for id in 1..=members {
            let (key, (address, claim)) = (SecretKey::generate()?, free_port()?);
            membership = membership.member(id, address.to_string(), key.public());
            keys.push((key_path(&dir, id), key));
            claims.push(claim);
        }
        let membership = change(membership).build()?;
        if has_member(&dir) {
            let dir = dir.display();
            return Err(Error::config(format_args!("{dir} holds a group already; name another folder for a new one")));
        }
        // Write the key files only after all checks, because a key file that is left behind makes the next attempt
        // fail.
        DirDisk::open_creating(dir.clone(), private::create_searchable_folder).map_err(Error::config)?;
        let mut saved = Vec::new();
        let written = keys.iter().try_for_each(|(path, key)| key.save(path).map(|()| saved.push(path)));
        if let Err(error) = written.and_then(|()| write_membership(dir.join(MEMBERSHIP), &membership)) {
            for path in saved {
                drop(fs::remove_file(path));
            }
            return Err(error);
        }
        Ok(Self { dir, membership, claims: Arc::new(Mutex::new(claims)) })
    }

    /// Opens a group that [`Self::create`] has made, without claiming its ports.
    ///
    /// # Errors
    /// The folder holds no group.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self, Error> {
        let dir = dir.as_ref().to_owned();
        Ok(Self { membership: read_membership(dir.join(MEMBERSHIP))?, dir, claims: Arc::default() })
    }

    /// Opens a group that [`Self::create`] has made, and claims the ports of its members, all of which must be down.
    ///
    /// # Errors
    /// The folder holds no group, or a port is in use or claimed by another group.
    pub fn open_with_ports(dir: impl AsRef<Path>) -> Result<Self, Error> {
        let (group, mut claims) = (Self::open(dir)?, Vec::new());
        for address in group.membership.members().iter().map(|member| &member.address) {
            let claim = address.parse().ok().and_then(claim_port);
            claims.push(claim.ok_or_else(|| Error::config(format_args!("{address} is not free on this machine")))?);
        }
        Ok(Self { claims: Arc::new(Mutex::new(claims)), ..group })
    }

    /// The membership with which the group was created.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The folder in which a member keeps its data.
    #[must_use]
    pub fn data_dir(&self, id: u32) -> PathBuf {
        self.dir.join(format!("member-{id}"))
    }

    /// The settings of a member.
    ///
    /// # Errors
    /// There is no such member.
    pub fn node(&self, id: u32) -> Result<NodeConfig, Error> {
        Ok(NodeConfig::new(self.membership.clone(), SecretKey::load(key_path(&self.dir, id))?, self.data_dir(id)))
    }

    /// Makes a key for a further member, and chooses its port. Returns the member's settings, and `next` with the
    /// member added.
    ///
    /// # Errors
    /// That id has a key already.
    pub fn new_member(&self, id: u32, next: MembershipBuilder) -> Result<(NodeConfig, MembershipBuilder), Error> {
        let (key, (address, claim)) = (new_key(&key_path(&self.dir, id))?, free_port()?);
        self.claims.lock().unwrap_or_else(PoisonError::into_inner).push(claim);
        Ok((self.node(id)?.listen(address), next.member(id, address.to_string(), key.public())))
    }

    /// The settings of a client, which is an administrator too.
    ///
    /// # Errors
    /// The client's key cannot be read.
    pub fn client(&self) -> Result<ClientConfig, Error> {
        Ok(ClientConfig::new(self.membership.clone(), SecretKey::load(self.dir.join(CLIENT_KEY))?))
    }
}

fn key_path(dir: &Path, id: u32) -> PathBuf {
    dir.join(format!("member-{id}.key"))
}

/// Whether the folder holds a membership and any member's key. A member's machine has only that member's key, whose id
/// a new group need not use, so all ids are checked.
fn has_member(dir: &Path) -> bool {
    let is_key = |name: &str| name.starts_with("member-") && name.ends_with(".key");
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    dir.join(MEMBERSHIP).is_file() && entries.any(|entry| entry.file_name().to_str().is_some_and(is_key))
}

fn new_key(path: &Path) -> Result<SecretKey, Error> {
    let key = SecretKey::generate()?;
    key.save(path).map(|()| key)
}

/// Picks and claims a free port. Port 0 is not used: the system also gives the ports of its range to outgoing
/// connections, even while a member is down.
fn free_port() -> Result<(SocketAddr, UdpSocket), Error> {
    let addresses = (0..1000).map(|_| SocketAddr::from((Ipv4Addr::LOCALHOST, fastrand::u16(10_000..20_000))));
    let mut free = addresses.filter_map(|address| Some((address, claim_port(address)?)));
    free.next().ok_or_else(|| Error::config("no port from 10000 to 19999 is free on 127.0.0.1"))
}

/// Claims a port by binding a UDP socket, if nobody listens on the TCP port. The TCP probe alone is not enough, because
/// the port's member may be down. The UDP socket excludes the claims of all processes, ends with its own process, and
/// leaves the TCP port to the member. It is bound first, so that the probe never takes the TCP port of another group's
/// member that is about to start.
fn claim_port(address: SocketAddr) -> Option<UdpSocket> {
    UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok())
}

const MEMBERSHIP: &str = "membership.toml";
const CLIENT_KEY: &str = "client.key";
