//! The part of the report on a change of group marks: the orderer capabilities that are part of a group's id.

use block_store::group::ordering_group;
use fabric_channel::{Bundle, ChannelConfig, group_marks};

use crate::report::display::{Report, line};

/// Prints the consequences of new group marks, the orderer capabilities that select a group and its shared settings.
///
/// # Errors
/// The nodes would refuse the marks.
pub fn check_marks(current: &Bundle, next: &ChannelConfig, report: &mut Report) -> anyhow::Result<()> {
    let Ok(current) = ChannelConfig::from_bundle(current.clone()) else { return Ok(()) };
    group_marks::check(&current, next)?;
    if group_marks::is_first_portable(&current, next) {
        line!(
            report,
            "note: Fabric's orderers accept portable marks. Here they need level 5, and nodes and frontends of releases \
             without it cannot serve the channel afterwards"
        );
    } else if group_marks::is_first(&current, next) {
        line!(
            report,
            "note: this is the channel's first group mark. It needs level 4 and cannot be removed: afterwards nodes \
             and frontends of releases without level 4 cannot serve the channel, and Fabric's orderers only after \
             `channel update portable-marks`"
        );
    }
    if next.named_settings().is_none() {
        return Ok(());
    }
    // If no group can be formed, as when two consenters share a key, the report's part on the consenters says so.
    let Ok(group) = ordering_group(next) else { return Ok(()) };
    if let Some(misfit) = group.misfit() {
        line!(report, "note: the channel's weights lapse: {misfit}");
    }
    if current.named_settings() == next.named_settings() {
        return Ok(());
    }
    let view = group.view();
    line!(report, "note: under these settings {} of the {} consenters may be faulty", view.f(), view.n());
    if !view.has_writes() {
        line!(report, "WARNING: with fault model crash, one malicious node can break the channel");
    }
    group.remarks_on_policy(next).iter().for_each(|remark| line!(report, "WARNING: {remark}"));
    Ok(())
}

/// How many members a new group of this configuration needs to begin, as text: a number, or "all".
pub(super) fn founders(config: &ChannelConfig) -> String {
    let fewer_than_all = ordering_group(config).ok().and_then(|group| {
        let view = group.view();
        (1..view.n()).find(|count| view.is_founding_quorum(view.replicas().take(*count).collect()))
    });
    fewer_than_all.map_or_else(|| "all".to_owned(), |count| count.to_string())
}
