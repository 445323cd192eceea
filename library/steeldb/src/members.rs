//! The commands that change the members of a group. They keep the layout of the folder that `LocalGroup` reads.

use std::fs;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use replica_host::disk::private;
use replica_host::files::console;
use replicated_service::{Client, Error, Failure, LocalGroup, Membership, PublicKey, SecretKey, write_membership};

/// How long a change of members may take. New replicas fetch the state and build their databases in that time.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(3600);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(60);

/// A replica that is to be added.
#[derive(Clone)]
pub struct NewMember {
    member: u32,
    address: String,
    key: PublicKey,
}

impl FromStr for NewMember {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let [member, address, key] = text.split(',').collect::<Vec<_>>()[..] else {
            return Err("give the number, the address and the key, with commas between them".to_owned());
        };
        let member = member.parse().map_err(|_| format!("{member:?} is not the number of a member"))?;
        let key = key.parse().map_err(|error| format!("{error}; `steeldb key` prints the key"))?;
        Ok(Self { member, address: address.to_owned(), key })
    }
}

pub fn key(folder: &Path, member: u32) -> Result<()> {
    let path = folder.join(format!("member-{member}.key"));
    if !path.exists() {
        private::create_searchable_folder(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        SecretKey::generate()?.save(&path)?;
    }
    console::print(format!("{}\n", SecretKey::load(&path)?.public()))?;
    Ok(())
}

pub async fn change(folder: &Path, added: &[NewMember], removed: &[u32]) -> Result<()> {
    let group = LocalGroup::open(folder)?;
    let connecting = Client::connect(group.client()?.timeout(CHANGE_TIME_MAX));
    let client = tokio::time::timeout(CONNECT_TIME_MAX, connecting).await;
    let client =
        client.context("no quorum of the members serves; start them, or copy the newest membership.toml")??;
    let mut membership = client.membership();
    if (!added.is_empty() || !removed.is_empty()) && !is_done(&membership, added, removed) {
        membership = next(&membership, added, removed)?;
        match client.change_members(membership.clone()).await {
            Err(Error::Failure(Failure::NotNext)) => {
                bail!("the members were changed meanwhile by another command; run this one again if you still want it")
            }
            changed => changed?,
        }
    }
    for member in membership.members() {
        console::print(format!("{},{},{}\n", member.id, member.address, member.key))?;
    }
    if membership != *group.membership() {
        // Write `membership.toml` under another name and rename it, so that a replica or proxy that starts meanwhile
        // never reads half a file.
        let (draft, path) = (folder.join("membership.toml.new"), folder.join("membership.toml"));
        let written = write_membership(&draft, &membership).map_err(anyhow::Error::from);
        written
            .and_then(|()| Ok(fs::rename(&draft, &path).and_then(|()| fs::File::open(folder)?.sync_all())?))
            .with_context(|| {
                format!(
                    "the group has these members, but {} is old; run this without --add and --remove",
                    path.display()
                )
            })?;
    }
    Ok(())
}

/// Whether the group already has the requested members, as when an interrupted command is repeated to write
/// `membership.toml`. A removal alone never counts as done, because the member's number could be mistyped.
fn is_done(present: &Membership, added: &[NewMember], removed: &[u32]) -> bool {
    let members = || present.members().iter();
    let has = |new: &NewMember| members().any(|it| (it.id, &it.address, it.key) == (new.member, &new.address, new.key));
    !added.is_empty() && added.iter().all(has) && members().all(|it| !removed.contains(&it.id))
}

fn next(present: &Membership, added: &[NewMember], removed: &[u32]) -> Result<Membership> {
    let is_member = |id| present.members().iter().any(|member| member.id == id);
    let mut next = present.next();
    for &id in removed {
        ensure!(is_member(id), "the group has no member {id}; `steeldb members FOLDER` lists those that it has");
        next = next.without_member(id);
    }
    for (at, NewMember { member: id, address, key }) in added.iter().enumerate() {
        ensure!(!is_member(*id) || removed.contains(id), "the group has a member {id}; remove it too, to replace it");
        ensure!(added[..at].iter().all(|other| other.member != *id), "member {id} is added twice");
        next = next.member(*id, address, *key);
    }
    let next = next.build()?;
    ensure!(
        next.view().f() > 0 || present.view().f() == 0,
        "{} replicas tolerate no fault; add another in the same command",
        next.members().len()
    );
    Ok(next)
}
