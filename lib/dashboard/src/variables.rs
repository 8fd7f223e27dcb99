//! The variables that an address means: those of a stack, or with `previews=1` those of its previews.

use proto::v1::variables_client::VariablesClient;
use proto::v1::{self, StackVariables};

use crate::Result;
use crate::url::Url;
use crate::view::View;

#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) stack: String,
    pub(crate) of_previews: bool,
}

impl Owner {
    pub(crate) fn new(view: &View, stack: &str) -> Self {
        Self { stack: stack.to_owned(), of_previews: !view.url.get("previews").is_empty() }
    }

    pub(crate) async fn get(&self, view: &View) -> Result<StackVariables> {
        let request = v1::GetVariablesRequest { stack: self.stack.clone(), of_previews: self.of_previews };

        Ok(VariablesClient::new(view.cluster.clone()).get_variables(request).await?.into_inner())
    }

    pub(crate) fn page(&self) -> Url {
        Url::object("variables", &self.stack).with("previews", self.parameter())
    }

    /// The value of the parameter `previews`.
    pub(crate) fn parameter(&self) -> &'static str {
        if self.of_previews { "1" } else { "" }
    }

    /// The command line of `ctl env VERB` for these variables. `file` is the key of an env file.
    pub(crate) fn ctl(&self, view: &View, verb: &str, file: &str, arguments: &[&str]) -> String {
        let mut words = vec!["env", verb, "-p", &self.stack];
        if self.of_previews {
            words.push("--previews");
        }
        if !file.is_empty() {
            words.extend(["--env-file", file]);
        }

        view.ctl(&[&words, arguments].concat())
    }

    /// The change that gives the stack's services the newest values.
    pub(crate) fn deploy(&self) -> v1::StackChange {
        v1::StackChange {
            stack: self.stack.clone(),
            to: Some(v1::stack_change::To::Variables(true)),
            ..Default::default()
        }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", if self.of_previews { "the previews of " } else { "" }, self.stack)
    }
}
