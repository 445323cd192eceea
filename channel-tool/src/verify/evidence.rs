//! `channel verify` on files of evidence that a consenter has voted twice (docs/audit.md#verify-evidence).

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::Context as _;
use block_store::evidence::Evidence;
use fabric_channel::{ChannelConfig, Consenter};
use sha2::{Digest as _, Sha256};

use super::block_files::read_block;
use crate::arguments::VerifyArgs;
use crate::failure::usage;
use crate::files;
use crate::report::display::{Report, line};

/// Whether this is a file of evidence of a double vote: it begins with the magic bytes, which no block does, or is
/// named `*.evidence`. The name counts too, so that a block with such a name fails to verify instead of seeming to be
/// valid evidence.
pub(super) fn is_evidence(path: &Path) -> bool {
    let mut beginning = [0; Evidence::MAGIC.len()];
    path.is_file()
        && (path.extension().is_some_and(|it| it == "evidence")
            || File::open(path).and_then(|mut file| file.read_exact(&mut beginning)).is_ok()
                && beginning == Evidence::MAGIC)
}

/// Verifies each file of evidence, and names the consenter that has voted twice. Fails at the first file that proves no
/// double vote.
pub(super) fn run(arguments: &VerifyArgs, report: &mut Report) -> anyhow::Result<()> {
    if arguments.from_trusted.is_some() {
        return Err(usage("--from-trusted is for blocks, not for evidence"));
    }
    let block = read_block(&arguments.genesis).context("the config block")?;
    let config = ChannelConfig::from_block(&block).with_context(|| arguments.genesis.display().to_string())?;
    for path in &arguments.blocks {
        let convicts_nobody = || format!("{} convicts nobody", path.display());
        let evidence = Evidence::decode(&files::read(path)?).with_context(convicts_nobody)?;
        let culprit = evidence.verify(&config).with_context(convicts_nobody)?;
        line!(report, "evidence       {}", path.display());
        describe(&evidence, culprit, report);
    }
    line!(
        report,
        "A correct node never signs both, unless its group was founded twice with the same keys: see \
         docs/audit.md#what-evidence-proves."
    );
    Ok(())
}

fn describe(evidence: &Evidence, culprit: &Consenter, report: &mut Report) {
    let (binding, [first, second]) = (&evidence.double_vote.binding, &evidence.double_vote.ballots);
    let certificate = culprit.pinned_certificate();
    let msp_id = culprit.msp_id.as_deref().unwrap_or("no known MSP");
    line!(report, "voted twice    consenter {} at {} of {msp_id}", culprit.id, culprit.address());
    line!(report, "certificate    {}", certificate.subject_text());
    line!(report, "               SHA-256 {}", hex::encode(Sha256::digest(certificate.der())));
    line!(report, "group          {}, incarnation {}", hex::encode(binding.group.0), evidence.moves);
    line!(report, "vote           {}", first.subject);
    line!(report, "for            {}", hex::encode(first.digest.0));
    line!(report, "and for        {}", hex::encode(second.digest.0));
}
