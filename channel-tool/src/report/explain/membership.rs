//! The part of the report that says what a change of consenters or organisations means.

use fabric_channel::{Bundle, ChannelConfig, consenter_set};

use super::marks;
use crate::report::display::{Report, line};

/// Prints what a change of consenters means for the nodes of this project, whose rules differ from Fabric's.
pub fn check_consenters(current: &Bundle, next: &ChannelConfig, report: &mut Report) {
    let Ok(current) = ChannelConfig::from_bundle(current.clone()) else { return };
    if consenter_set::is_same(&current, next) {
        return;
    }
    match consenter_set::check(&current, next) {
        Err(why) => line!(report, "note: orderers of Fabric take this; ordering nodes of this service do not: {why}"),
        Ok(()) => {
            let kept = consenter_set::kept(&current, next).len();
            let (new, quorum) = (next.consenters().len() - kept, marks::founders(next));
            line!(
                report,
                "note: the channel moves to an ordering group of {} consenters, {kept} of them as before; it goes on as soon \
                 as {quorum} of them work in it",
                next.consenters().len()
            );
            if new > 0 {
                line!(
                    report,
                    "note: let every new node join the channel with the newest config block first, and wait until \
                     `osnadmin channel list` calls it active there: it has all blocks then"
                );
            }
        }
    }
}

/// Warns when the last application organisation is removed: Fabric's ANY policies over those organisations then accept
/// every signer.
pub fn check_members(current: &Bundle, next: &ChannelConfig, report: &mut Report) {
    let organizations =
        |bundle: &Bundle| bundle.tree().group("Application").map_or(0, |application| application.groups.len());
    if organizations(current) > 0 && organizations(next.bundle()) == 0 {
        line!(
            report,
            "note: no organisation is left in /Channel/Application: a policy that asks ANY of its organisations is then satisfied \
             by everybody, readers and writers of no organisation included"
        );
    }
}
