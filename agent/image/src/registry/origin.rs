//! Where a repository is reached: scheme, host and port, the path there, and as whom.

use reqwest::Url;

use super::Access;
use super::credentials::Credentials;
use super::settings::RegistrySettings;

/// A registry as an http origin.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    /// As in references and messages: `docker.io`, `localhost:5000`.
    pub(super) name: String,
    /// Such as `https://registry-1.docker.io`.
    pub(super) base: String,
}

/// One repository on one registry, and what is done there.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) origin: Origin,
    /// Such as `library/alpine`.
    pub(super) repository: String,
    /// Whether it is written, not only read.
    pub(super) push: bool,
    /// Other repositories there that are read, to take blobs over from them.
    pub(super) sources: Vec<String>,
    /// Given with the request; else the host's own are looked up when they are needed.
    pub(super) login: Option<Credentials>,
}

impl Origin {
    pub(super) fn of(name: &str, settings: &RegistrySettings) -> Self {
        let base = match name {
            "docker.io" => "https://registry-1.docker.io".to_owned(),
            host if settings.is_plain(host) => format!("http://{host}"),
            host => format!("https://{host}"),
        };
        Self { name: name.to_owned(), base }
    }

    /// The name under which settings know the host of a URL: the registry's own as people write it, with a usual port and
    /// in capitals if they do, another one as the URL has it.
    pub(super) fn name_of(&self, url: &Url) -> String {
        let host = url.host_str().unwrap_or_default();
        // The cluster's registry is reached on loopback, where no proxy and no setting of its name applies.
        let is_served_here = host == "127.0.0.1" && !super::settings::is_local(&self.name);
        if !is_served_here && Url::parse(&self.base).is_ok_and(|own| own.origin() == url.origin()) {
            return self.name.clone();
        }
        url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
    }

    /// An address that the registry gave in an answer that came from `from`. Behind a proxy that ends TLS many a registry
    /// takes itself for plain http; what is at its own host is asked in the way that reaches it.
    pub(super) fn resolve(&self, from: &Url, address: &str) -> Option<Url> {
        let own = Url::parse(&self.base).ok()?;
        let mut url = from.join(address).ok()?;
        let same_host =
            url.host_str() == own.host_str() && (url.port().is_none() || url.port() == own.port());
        if same_host && own.scheme() == "https" && url.scheme() == "http" {
            url.set_scheme("https").ok()?;
            url.set_port(own.port()).ok()?;
        }
        Some(url)
    }
}

impl Target {
    /// The image at its own registry.
    pub(super) fn own(access: &Access<'_>, origin: Origin) -> Self {
        let login = access.login.cloned();
        Self { login, ..Self::mirror(access, origin, "") }
    }

    /// The image at a mirror, which has it below `prefix`. What was given to log in with is for the registry only.
    pub(super) fn mirror(access: &Access<'_>, origin: Origin, prefix: &str) -> Self {
        let repository = format!("{prefix}{}", access.image.path());
        Self { origin, repository, push: false, sources: Vec::new(), login: None }
    }

    /// What a token must allow.
    pub(super) fn scopes(&self) -> Vec<String> {
        if self.repository.is_empty() {
            return Vec::new();
        }
        let actions = if self.push { "pull,push" } else { "pull" };
        let own = format!("repository:{}:{actions}", self.repository);
        let sources = self.sources.iter().map(|source| format!("repository:{source}:pull"));
        std::iter::once(own).chain(sources).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_and_listed_registries_are_plain_http() {
        let settings = RegistrySettings::parse("[registry.\"10.0.0.1:5000\"]\ninsecure = \"http\"").unwrap();
        let base = |name: &str| Origin::of(name, &settings).base;
        assert_eq!(base("docker.io"), "https://registry-1.docker.io");
        assert_eq!(base("localhost:5000"), "http://localhost:5000");
        assert_eq!(base("127.9.9.9"), "http://127.9.9.9");
        assert_eq!(base("[::1]:5000"), "http://[::1]:5000");
        assert_eq!(base("10.0.0.1:5000"), "http://10.0.0.1:5000");
        assert_eq!(base("10.0.0.1"), "https://10.0.0.1");
        assert_eq!(base("127.0.0.1.example.com"), "https://127.0.0.1.example.com");
        assert_eq!(base("localhost.example.com"), "https://localhost.example.com");
        for name in
            ["docker.io", "localhost:5000", "[::1]:5000", "[2001:DB8::1]", "10.0.0.1:443", "Host:5000"]
        {
            let origin = Origin::of(name, &settings);
            let url = Url::parse(&origin.base).unwrap().join("/v2/").unwrap();
            assert_eq!(origin.name_of(&url), name);
            assert_eq!(
                origin.name_of(&Url::parse("https://[2001:db8::2]:5000/x").unwrap()),
                "[2001:db8::2]:5000"
            );
        }
    }

    #[test]
    fn a_registry_that_takes_itself_for_plain_http_is_still_asked_over_tls() {
        let resolve = |base: &str, address: &str| {
            let origin = Origin { name: "r.example".into(), base: base.into() };
            origin
                .resolve(&Url::parse(base).unwrap().join("/v2/a/tags/list").unwrap(), address)
                .map(String::from)
        };
        for (base, address, expected) in [
            ("https://r.example", "http://r.example/v2/x?y", "https://r.example/v2/x?y"),
            ("https://r.example:5443", "http://r.example/v2/x", "https://r.example:5443/v2/x"),
            ("https://r.example:5443", "http://r.example:5443/v2/x", "https://r.example:5443/v2/x"),
            ("https://r.example", "http://r.example:5000/v2/x", "http://r.example:5000/v2/x"),
            ("https://r.example", "http://s.example/v2/x", "http://s.example/v2/x"),
            ("http://r.example:5000", "list?last=b", "http://r.example:5000/v2/a/tags/list?last=b"),
        ] {
            assert_eq!(resolve(base, address).as_deref(), Some(expected), "{base} {address}");
        }
        assert_eq!(resolve("https://r.example", "http://["), None);
    }
}
