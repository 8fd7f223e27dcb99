//! What the mounts of a project become, at the first deploy and at later ones.

use std::fs;

use compose::Options;
use proto::v1::StackSpec;

use super::*;

const DB: &str = "db: {image: a, volumes: ['./data:/db']}";

struct Checkout(tempfile::TempDir);

#[derive(Debug)]
struct Deploy {
    spec: StackSpec,
    outcome: layout::Outcome,
}

impl Checkout {
    fn with(files: &[&str]) -> Self {
        let top = tempfile::tempdir().unwrap();
        for name in files {
            fs::create_dir_all(top.path().join(name).parent().unwrap()).unwrap();
            fs::write(top.path().join(name), name).unwrap();
        }
        Self(top)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn add_huge(&self, name: &str) {
        fs::File::create(self.path(name)).unwrap().set_len(3 << 30).unwrap();
    }

    fn run(&self, services: &str, deployed: &Deployed, local: &Local) -> Result<Deploy, String> {
        fs::write(self.path("compose.yaml"), format!("name: shop\nservices: {{{services}}}")).unwrap();
        let project =
            compose::load(&Options { working_dir: self.0.path().into(), ..Options::default() }).unwrap();
        let mut stack = compose::translate(&project).unwrap();
        deployed.keep_shared_volumes(&mut stack.spec).map_err(|error| error.message)?;
        let outcome = layout::apply(&project, &mut stack, deployed, local).map_err(|error| error.message)?;
        Ok(Deploy { spec: stack.spec, outcome })
    }

    fn remote(&self, services: &str, before: Option<&Deploy>) -> Result<Deploy, String> {
        self.run(services, &before.map(Deploy::live).unwrap_or_default(), &Local::default())
    }

    fn on_the_node(&self, services: &str, before: Option<&Deploy>) -> Result<Deploy, String> {
        let local = Local { is_node: false, is_only_node: true, written: Vec::new() };
        self.run(services, &before.map(Deploy::live).unwrap_or_default(), &local)
    }
}

impl Deploy {
    fn repeats(&self, earlier: &Self) -> bool {
        self.spec.services == earlier.spec.services && self.spec.files == earlier.spec.files
    }

    fn live(&self) -> Deployed {
        Deployed::new(self.spec.services.iter().filter_map(|service| service.spec.clone()), [].into())
    }

    /// `TARGET=SOURCE[SUBPATH]`, without the digest of a volume's name, and with `+` if it has an archive.
    fn mounts(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for spec in self.spec.services.iter().filter_map(|service| service.spec.as_ref()) {
            for mount in &spec.options.as_ref().unwrap().mounts {
                let file =
                    spec.container.as_ref().unwrap().files.iter().find(|file| file.target == mount.target);
                assert!(file.is_none_or(|file| self.spec.files.iter().any(|it| it.name == file.source)));
                let is_named = mount.labels.contains_key(place::PATH_LABEL);
                let source = &mount.source[..mount.source.len() - if is_named { 9 } else { 0 }];
                lines.push(format!(
                    "{}={source}[{}]{}",
                    mount.target,
                    mount.subpath,
                    file.map_or("", |_| "+")
                ));
            }
        }
        lines
    }
}

#[test]
fn names_of_volumes_never_change() {
    assert_eq!(place::name("shop", "./data"), "shop_data-f47798fe");
    assert_ne!(place::name("shop", "./a/b"), place::name("shop", "./a-b"));
    assert_eq!(place::name(&"s".repeat(60), ".").len() + ".tar.gz".len(), 64);
    for relative in [".", "./a/b", "..", "../x"] {
        let directory = Path::new("/p/shop");
        assert_eq!(place::relative(directory, &place::absolute(directory, relative)), relative);
    }
}

#[test]
fn shared_and_nested_folders_are_one_volume_and_the_next_deploy_is_the_same() {
    let services =
        "a: {image: a, volumes: ['./app.conf:/c:ro', './data:/d', './new:/n', './state.db:/s', '/srv:/srv']},
        b: {image: a, volumes: ['./data/up:/u', './data/x:/x:ro']}, c: {image: a, volumes: ['.:/all:ro']}";
    let files = ["app.conf", "data/x", "state.db"];
    let first = Checkout::with(&files).remote(services, None).unwrap();
    let expected = [
        "/c=[app.conf]+",
        "/d=shop_data[]+",
        "/n=shop_new[]",
        "/s=shop_state-db[state.db]+",
        "/srv=/srv[]",
        "/u=shop_data[up]+",
        "/x=shop_data[x]+",
        "/all=[]+",
        "/all/data=shop_data[]+",
        "/all/new=shop_new[]",
        "/all/state.db=shop_state-db[state.db]+",
    ];
    assert_eq!(first.mounts(), expected);
    assert!(first.outcome.warnings[0].starts_with("./data, ./state.db: writable"), "{:?}", first.outcome);
    assert!(Checkout::with(&files).remote(services, Some(&first)).unwrap().repeats(&first));
}

#[test]
fn a_missing_path_becomes_a_folder_unless_the_service_has_its_content() {
    let project = Checkout::with(&[]);
    let mounting = |mount: &str| format!("a: {{image: a, volumes: [{mount}]}}");
    for mount in ["'./init:/i:ro'", "'./app.conf:/a'", "{type: bind, source: ./Caddyfile, target: /a}"] {
        let warnings = project.remote(&mounting(mount), None).unwrap().outcome.warnings;
        assert!(warnings[0].contains("missing, so mounted as an empty folder"), "{warnings:?}");
    }
    let config = mounting("'./app.conf:/a:ro'");
    let deployed = Checkout::with(&["app.conf"]).remote(&config, None).unwrap();
    let strict = mounting("{type: bind, source: ./d, target: /d, bind: {create_host_path: false}}");
    for error in
        [project.remote(&config, Some(&deployed)).unwrap_err(), project.remote(&strict, None).unwrap_err()]
    {
        assert!(error.starts_with("compose.yaml:2: ./") && error.ends_with("does not exist"), "{error}");
    }
    let shared = project.remote("a: {image: a, volumes: ['./conf.d:/r:ro', './conf.d:/w']}", None).unwrap();
    assert_eq!(shared.mounts(), ["/r=shop_conf-d[]", "/w=shop_conf-d[]"]);
    let here = project.on_the_node(DB, None).unwrap();
    assert_eq!(here.outcome.missing_folders, [PathBuf::from(project.path("data"))]);
}

#[test]
fn a_bind_stays_wherever_the_next_deploy_comes_from() {
    let node = Checkout::with(&["data/x"]);
    let laptop = Checkout::with(&["data/x"]);
    let first = node.on_the_node(DB, None).unwrap();
    let bound = [format!("/db={}[]", node.path("data"))];
    assert_eq!((first.mounts(), first.outcome.warnings.len()), (bound.to_vec(), 0));
    laptop.add_huge("data/huge");
    for services in [DB, &DB.replace("db:", "renamed:"), &DB.replace("./data", "./moved")] {
        let next = laptop.remote(services, Some(&first)).unwrap();
        assert_eq!(next.mounts(), bound);
        assert!(next.outcome.warnings[0].contains("keep the node's path"));
    }
    assert_eq!(laptop.on_the_node(DB, Some(&first)).unwrap().mounts(), bound);
    let other = node.on_the_node(&DB.replace("./data", "./other"), Some(&first)).unwrap();
    assert_eq!(other.mounts(), [format!("/db={}[]", node.path("other"))]);
}

#[test]
fn a_volume_stays_when_folders_are_added_renamed_or_too_large() {
    let project = Checkout::with(&["data/db/x"]);
    let first = project.remote("db: {image: a, volumes: ['./data/db:/db']}", None).unwrap();
    let services = "backup: {image: a, volumes: ['./data:/all']}, db: {image: a, volumes: ['./data/db:/db']}";
    let outer = project.remote(services, Some(&first)).unwrap();
    assert_eq!(outer.mounts(), ["/all=shop_data[]+", "/all/db=shop_data-db[]+", "/db=shop_data-db[]+"]);
    assert!(project.remote(services, Some(&outer)).unwrap().repeats(&outer));
    let renamed = project.remote("db: {image: a, volumes: ['./pg:/db']}", Some(&first)).unwrap();
    assert_eq!(renamed.mounts(), ["/db=shop_data-db[]"]);
    assert!(renamed.outcome.warnings[0].contains("the volume that the mount had before"));

    let first = project.remote(DB, None).unwrap();
    assert_eq!(project.on_the_node(DB, Some(&first)).unwrap().mounts(), ["/db=shop_data[]+"]);
    project.add_huge("data/huge");
    assert!(project.remote(DB, None).unwrap_err().contains("./data cannot be sent"));
    assert_eq!(project.remote(DB, Some(&first)).unwrap().mounts(), ["/db=shop_data[]"]);
    let removed = Deployed::new([], [place::name("shop", "./data")].into());
    assert_eq!(project.run(DB, &removed, &Local::default()).unwrap().mounts(), ["/db=shop_data[]"]);
    let absolute = project.remote(&DB.replace("./data", &project.path("data")), None).unwrap();
    assert_eq!(absolute.mounts(), [format!("/db={}[]", project.path("data"))]);
}

#[test]
fn a_folder_that_a_container_writes_is_not_copied() {
    let project = Checkout::with(&["data/x"]);
    let local = Local {
        is_node: false,
        is_only_node: false,
        written: vec![(project.path("data").into(), "shop-db-1".into())],
    };
    assert!(project.run(DB, &Deployed::default(), &local).unwrap_err().contains("shop-db-1 writes"));
}

#[test]
fn volumes_from_never_swaps_an_anonymous_volume_for_an_empty_one() {
    let project = Checkout::with(&[]);
    let alone = "db: {image: a, volumes: [/db]}";
    let both = format!("{alone}, backup: {{image: a, volumes_from: [db]}}");
    let shared = project.remote(&both, None).unwrap();
    assert_eq!(project.remote(alone, Some(&shared)).unwrap().mounts(), ["/db=shop_db.db[]"]);
    let anonymous = project.remote(alone, None).unwrap();
    assert!(project.remote(&both, Some(&anonymous)).unwrap_err().contains("anonymous volume"));
}
