//! The cluster's account at its ACME directory: when to create or update it, and what follows from the outcome.

use super::{
    Problem,
    attempt::Fault,
    limits::{Ledger, Urgency, Wait},
    with_wait,
};
use crate::{
    object::{
        acme::{Edit, Limit},
        routing::{AcmeAccount, Failure, RouteSettings, Routing, RoutingChange},
    },
    time::Timestamp,
};

/// The account to order with, unless the settings name another external account than it is bound to.
#[must_use]
pub fn usable(routing: &Routing) -> Option<&AcmeAccount> {
    let settings = &routing.settings;
    let account = routing.account_at(&settings.acme_directory)?;
    settings.acme_binding.as_ref().is_none_or(|binding| binding.key_id == account.key_id).then_some(account)
}

fn is_up_to_date(routing: &Routing) -> bool {
    routing.settings.acme_directory.is_empty()
        || usable(routing).is_some_and(|account| account.email == routing.settings.acme_email)
}

fn last_failure<'a>(routing: &'a Routing, settings: &RouteSettings) -> Option<&'a Failure> {
    routing.directory(&settings.acme_directory)?.failure.as_ref()
}

fn wait(routing: &Routing, now: Timestamp) -> Option<Wait> {
    let limits: &[Limit] = if usable(routing).is_some() { &[] } else { &[Limit::Accounts] };
    Ledger::new(routing, &routing.settings, now).longest(limits, "", Urgency::Needed)
}

/// Why the account is missing, or has another contact than the settings.
#[must_use]
pub fn problem(routing: &Routing, now: Timestamp) -> Option<Problem> {
    if is_up_to_date(routing) {
        return None;
    }
    let failure = last_failure(routing, &routing.settings);
    with_wait(
        failure.map(|last| Problem { error: last.error.clone(), retry_at: last.retry_at }),
        wait(routing, now),
    )
}

/// One attempt to create the account, or to update its contact.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The settings when it began.
    pub settings: RouteSettings,
    /// The account to update; `None` to create one.
    pub existing: Option<AcmeAccount>,
    /// The ID of its charge.
    id: String,
}

impl Registration {
    /// The attempt to make now, if any.
    #[must_use]
    pub fn due(routing: &Routing, now: Timestamp) -> Option<Self> {
        let settings = &routing.settings;
        let is_retry_due = last_failure(routing, settings).is_none_or(|last| last.retry_at <= Some(now));
        let is_due = !is_up_to_date(routing) && is_retry_due && wait(routing, now).is_none();
        is_due.then(|| Self {
            settings: settings.clone(),
            existing: usable(routing).cloned(),
            id: now.to_string(),
        })
    }

    /// What to record before an account is created.
    #[must_use]
    pub fn creating(&self, routing: &Routing, now: Timestamp) -> RoutingChange {
        let edits = vec![Ledger::new(routing, &self.settings, now).charge(Limit::Accounts, "", &self.id)];
        RoutingChange::Edits { edits, at: now }
    }

    /// The change that stores the account as the directory has it now.
    #[must_use]
    pub fn registered(&self, credentials: crate::Sealed, now: Timestamp) -> RoutingChange {
        let RouteSettings { acme_directory: directory, acme_email: email, acme_binding: binding, .. } =
            self.settings.clone();
        let key_id = match &self.existing {
            Some(existing) => existing.key_id.clone(),
            None => binding.map(|binding| binding.key_id).unwrap_or_default(),
        };
        let account = AcmeAccount { directory: directory.clone(), email, key_id, credentials };
        RoutingChange::Edits { edits: vec![Edit::Account(directory, Some(account))], at: now }
    }

    /// The change that ends the attempt without success.
    #[must_use]
    pub fn failed(&self, routing: &Routing, fault: &Fault, error: String, now: Timestamp) -> RoutingChange {
        let url = &self.settings.acme_directory;
        let ledger = Ledger::new(routing, &self.settings, now);
        let mut edits = Vec::from_iter(fault.consequence(routing, url, ledger, ""));
        if *fault == Fault::Refused {
            edits.push(ledger.refund(Limit::Accounts, "", &self.id));
        }
        if routing.settings == self.settings && !matches!(fault, Fault::AccountLost(_)) {
            let failure = fault.failure(last_failure(routing, &self.settings), url, error, now);
            edits.push(Edit::AccountFailure(url.clone(), failure));
        }
        RoutingChange::Edits { edits, at: now }
    }
}
