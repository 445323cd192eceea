//! Names of earlier releases. The old module paths are in `orderer-node`.
#![allow(deprecated)]

mod methods;

/// Old names that their own modules export.
pub(crate) mod renamed {
    /// The old name of [`crate::channels::catch_up::TipAnswers`].
    #[deprecated(since = "0.2.0", note = "use `TipAnswers`")]
    pub type Heard = crate::channels::catch_up::TipAnswers;
}

#[cfg(test)]
mod tests {
    use crate::config::orderer_yaml::SettingSource;

    /// The compiler is most of the test: a type alias would not let variants be imported.
    #[test]
    fn the_released_names_origin_and_tip_still_give_variants_and_literals() {
        use frontend_client::in_flight::{Origin, RequestSender};
        use ordering_frontend::identity::token::{Origin::Kept, SecretSource};
        use replica_host::checkpoint::{Origin::Ours, StateSource};

        use crate::config::orderer_yaml::Origin::Variable;

        let _ = |Origin { view, frontend, key, session, session_window }: RequestSender<()>| -> RequestSender<()> {
            Origin { view, frontend, key, session, session_window }
        };
        assert_eq!((Kept, Ours), (SecretSource::Kept, StateSource::Ours));
        assert_eq!(Variable("A".into()), SettingSource::Variable("A".into()));
        let tip = block_store::ledger::Tip { number: 1, header_hash: [2; 32] };
        assert_eq!(tip, blockcutter::chain::Tip { number: 1, header_hash: [2; 32] });
    }
}
