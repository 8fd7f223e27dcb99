//! Records the verified signers of images.

use container_spec::trust::Signer;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::Command;

use crate::Context;

/// Records who has signed an image. That is nobody's change, so it is not audited.
pub(crate) async fn record_signers(
    context: &Context,
    image: String,
    signers: Vec<Signer>,
) -> Result<(), ApiError> {
    let change = controller_core::object::trust::Change::Verified(image, signers);
    context.store.propose_checked(Command::ChangeTrust { change, at: clock() }).await?;
    Ok(())
}
