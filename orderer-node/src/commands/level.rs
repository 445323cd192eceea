//! The operator's consent to a level, without a restart (docs/upgrading.md#raise-the-level).
//!
//! `POST /level/N` on the status socket answers 200 once the consent is durable, or 409 with the reason why not.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::post;

use super::prune::admit_owner;
use crate::channels::registrar::Registrar;
use crate::config::GroupLife;
use crate::error_text::describe;

/// The status socket's route for `orderer level --consent`.
pub(crate) fn routes(registrar: Arc<Registrar>) -> Router {
    let only_owner = from_fn_with_state("consent to a level", admit_owner);
    Router::new().route("/level/{level}", post(on_consent)).route_layer(only_owner).with_state(registrar)
}

async fn on_consent(
    State(registrar): State<Arc<Registrar>>,
    Path(level): Path<u16>,
) -> Result<String, (StatusCode, String)> {
    let refuse = |why: String| (StatusCode::CONFLICT, why);
    let level = GroupLife::level(Some(level)).map_err(refuse)?;
    let now = registrar.consent_to(level).await.map_err(|error| refuse(describe(&error)))?;
    Ok(format!("this node consents to level {now}; a group rises a few seconds after its last member has consented"))
}
