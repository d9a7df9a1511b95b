//! Examines a checkpoint that the log does not reach, before the auditor continues from it.

use std::path::PathBuf;

use anyhow::Context;

use super::directory::before_recovery;
use super::evidence::{Evidence, ProvenTitle, titles};
use super::replay::in_memory;
use super::{Auditor, Gap};
use crate::limits::AUDIT_FINDINGS;
use torrens_client::internal::deeds::is_signed_change;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_registry::directory::title::Title;
use torrens_registry::internal::signed::{Parties, Step};
use torrens_registry::protocol::head::SignedHead;
use torrens_store::serve::tree_of;
use torrens_store::{Local, Read, Store, StoreError};
use torrens_zone::name::Name;

/// Whether the deed in `store` leads from the keys of `old` to those of `new`.
fn has_chain(store: &dyn Read, cluster: Digest, old: &Title, new: Option<&Title>) -> Result<bool, StoreError> {
    let rows = store.scan(Table::History, &Step::key_prefix(&old.name))?.into_iter();
    let steps = rows.filter_map(|(_, row)| codec::decode::<Step>(&row, row.len()).ok());
    let steps = Vec::from_iter(steps.filter(|step| step.sequence > old.sequence));
    Ok(is_signed_change((&old.name, cluster), &old.into(), &steps, &new.map(Parties::from).unwrap_or_default()))
}

impl Auditor {
    /// Unstable: the titles whose keys changed in the gap without a chain of signatures from their earlier keys.
    /// `None` if an earlier release crossed it.
    #[doc(hidden)]
    pub fn unsigned_changes(&self, gap: &Gap) -> Option<&[Name]> {
        self.directory.record().unsigned.get(&gap.from_height).map(Vec::as_slice)
    }

    pub(super) fn cross_gap(&mut self) -> anyhow::Result<()> {
        if !self.can_follow() {
            return Ok(());
        }
        let before = self.good_state()?;
        (self.tell)("checking the titles' histories");
        let earlier = before.as_deref().map(in_memory).transpose()?;
        let later = self.follower.store.staged().context("the copied checkpoint is missing")?;
        let root = later.local(Local::Checkpoint)?.and_then(|bytes| SignedHead::from_bytes(&bytes));
        let root = root.context("the copied checkpoint has no root")?;
        let good = before.as_ref().map(|state| *state.root());
        let recovery = good.and_then(|good| self.recoveries.iter().find(|it| it.epoch > good.head.epoch).cloned());
        let cut = recovery.as_ref().filter(|it| good.is_some_and(|good| it.discards(&good.head)));
        let is_continuous = match &earlier {
            Some(earlier) => cut.is_none() && titles::zone_changes(earlier)? == titles::zone_changes(later)?,
            None => false,
        };

        let (mut suspects, mut changed, mut unsigned) = (Vec::new(), Vec::new(), Vec::new());
        let mut names = titles::names(later)?;
        names.extend(earlier.as_ref().map(|earlier| titles::names(earlier)).transpose()?.into_iter().flatten());
        for name in names {
            let old = earlier.as_ref().map(|earlier| titles::read(earlier, &name)).transpose()?.flatten();
            let new = titles::read(later, &name)?;
            if let Some(old) = &old
                && old.title.is_held()
                && !new.as_ref().is_some_and(|new| old.has_keys_of(new))
            {
                changed.push(name.to_string());
                if !has_chain(later, self.genesis.network(), &old.title, new.as_ref().map(|new| &new.title))? {
                    unsigned.push(name.clone());
                }
            }
            if titles::check(old.as_ref().filter(|_| is_continuous), new.as_ref()).is_err() {
                suspects.push(name);
            }
        }

        let mut evidence = Vec::new();
        if !suspects.is_empty() {
            let (mut old_tree, mut new_tree) = (earlier.as_ref().map(|it| tree_of(it)).transpose()?, tree_of(later)?);
            for name in suspects.iter().take(AUDIT_FINDINGS) {
                let old = earlier.as_ref().zip(old_tree.as_mut()).zip(before.as_ref());
                let old =
                    old.map(|((store, tree), state)| ProvenTitle::new(store, tree, &self.chained(*state.root()), name));
                let new = ProvenTitle::new(later, &mut new_tree, &self.chained(root), name)?;
                evidence.push(Evidence::History {
                    earlier: old.filter(|_| cut.is_none()).transpose()?.map(Box::new),
                    later: Box::new(new),
                });
            }
        }
        for evidence in evidence {
            if let Err(why) = self.prove(&evidence)? {
                let statement = format!("The checkpoint at height {} has an invalid title: {why}", root.head.height);
                self.record_violation("history", statement, None)?;
            }
        }
        if self.directory.has_violations() {
            return Ok(());
        }

        let (from_height, from_position) = match cut {
            Some(cut) => (cut.kept_height, cut.kept_position),
            None => good.map_or((0, 0), |good| (good.head.height, good.head.position)),
        };
        let gap = Gap {
            from_height,
            to_height: root.head.height,
            operations: root.head.position.saturating_sub(from_position),
            changed_titles: changed.len(),
            changed_names: changed.into_iter().take(AUDIT_FINDINGS).collect(),
            state_before: good.map(|good| match recovery {
                Some(_) => before_recovery(&good),
                None => PathBuf::from(format!("before-gap-{from_height}")),
            }),
        };
        self.pass.has_new_gap |= before.is_some();
        self.directory.add_gap(gap, unsigned, before.as_deref().filter(|_| recovery.is_none()))?;
        self.follower.adopt_staged(root)
    }
}
