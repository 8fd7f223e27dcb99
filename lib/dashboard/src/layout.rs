//! What surrounds every page: the document, the navigation and the heading.

use maud::{DOCTYPE, Html, html};

use crate::access::{self, Role};
use crate::page::Page;
use crate::url::Url;
use crate::view::View;
use crate::{Site, assets, ui};

struct Section {
    path: &'static str,
    label: &'static str,
    /// Opens it when pressed after `g`.
    key: char,
    /// An SVG path in a square of 16.
    icon: &'static str,
}

const fn section(path: &'static str, label: &'static str, key: char, icon: &'static str) -> Section {
    Section { path, label, key, icon }
}

const DISK: &str = "M3 4c0-2.6 10-2.6 10 0s-10 2.6-10 0v8c0 2.6 10 2.6 10 0V4M3 8c0 2.6 10 2.6 10 0";
const CLUSTER: &[Section] = &[
    section("", "Overview", 'o', "M1.5 8.5h3l2-5.5 3 10 2-4.5h3"),
    section("stacks", "Stacks", 't', "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3"),
    section("services", "Services", 's', "M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 9.5h4v4h-4z"),
    section("nodes", "Nodes", 'n', "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.8h.5M4.5 11.2h.5"),
    section("routes", "Routes", 'r', "M2 8h3l3-4h6M5 8l3 4h6M12 2l2 2-2 2M12 10l2 2-2 2"),
    section("volumes", "Volumes", 'v', DISK),
    section("backups", "Backups", 'p', "M2 3h12v3H2zM3 6v7.5h10V6M6.5 8.5h3"),
    section("secrets", "Secrets", 'x', "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 015 0v2M8 9.5V11"),
    section("registry", "Registry", 'y', "M2 2h5.5L14 8.5 8.5 14 2 7.5zM5 5h.5"),
    section("logs", "Logs", 'l', "M2.5 3.5h11M2.5 6.5h7M2.5 9.5h11M2.5 12.5h5"),
    section("events", "Events", 'e', "M8 2a6 6 0 100 12A6 6 0 008 2M8 5v3l2 1.5"),
    section("alerts", "Alerts", 'a', "M2.5 11.5h11L12 9V6a4 4 0 00-8 0v3zM7 14h2"),
];
const ADMIN: &[Section] = &[
    section("users", "Users", 'u', "M8 2a2.7 2.7 0 100 5.4A2.7 2.7 0 008 2M2.5 14c0-5.5 11-5.5 11 0"),
    section("audit", "Audit log", 'w', "M3.5 2h9v12h-9zM6 8l1.5 1.5 2.5-3"),
];
const HOST: &[Section] = &[
    section("containers", "Containers", 'c', "M1.5 4h13v8h-13zM5 6.5v3M8 6.5v3M11 6.5v3"),
    section("images", "Images", 'i', "M8 1.5l5.5 3v7l-5.5 3-5.5-3v-7zM2.5 4.5l5.5 3 5.5-3M8 7.5v7"),
    section("builds", "Builds", 'b', "M2 14h6M5 14V2l9 3H2l3-3M12 5v4M10.5 9h3v2.5h-3z"),
    section("local-volumes", "Local volumes", 'd', DISK),
];

/// A document without navigation.
pub(crate) fn bare(title: &str, script: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Roadstead" }
                link rel="icon" href=(assets::url("logo.svg"));
                link rel="stylesheet" href=(assets::url("layout.css"));
                link rel="stylesheet" href=(assets::url("parts.css"));
                script type="module" blocking="render" src=(assets::url(script)) {}
            }
            body { (body) #toast role="status" {} }
        }
    }
}

pub(crate) fn login(site: &Site, providers: &[String], refusal: &str) -> Html {
    bare(
        "Log in",
        "login.js",
        &html! {
            main.login {
                img src=(assets::url("logo.svg")) alt="" width="44" height="44";
                h1 { "Log in to Roadstead" }
                p #refusal.notice.bad role="alert" { (refusal) }
                @for name in providers {
                    p { a.button.provider href={ "/login/with/" (name) } { "Log in with " (name) } }
                }
                p.muted {
                    @if providers.is_empty() { "There is no password. This" } @else { "Or this" }
                    " command gives you a link that works once:"
                }
                (ui::command(&site.login_command))
            }
        },
    )
}

pub(crate) fn document(view: &View, page: Page) -> Html {
    let title = format!("{} · {}", page.title, view.connection.name);
    let mut parts = parts(view, page).into_iter();
    bare(
        &title,
        "main.js",
        &html! {
            .app {
                aside.part { (parts.next().unwrap_or_default()) }
                main #main {
                    p #stale.notice.warn role="status" {}
                    @for part in parts { .part { (part) } }
                }
            }
            dialog #action aria-labelledby="action-title" {}
            dialog #keys aria-label="Keyboard shortcuts" {
                form method="dialog" {
                    h2 { "Keyboard shortcuts" }
                    dl.keys {
                        dt { kbd { "/" } } dd { "Filter or search" }
                        dt { kbd { "j" } kbd { "k" } } dd { "Next, previous row" }
                        @for section in sections(view).chain(host_sections(view)) {
                            dt { kbd { "g" } kbd { (section.key) } } dd { (section.label) }
                        }
                    }
                    footer { button { "Close" } }
                }
            }
        },
    )
}

fn sections(view: &View) -> impl Iterator<Item = &'static Section> {
    let cluster = if view.connection.cluster.is_some() { CLUSTER } else { &[] };
    let is_admin =
        view.user.as_ref().is_some_and(|user| access::refusal(user, Role::Admin, None, None).is_none());
    cluster.iter().chain(if is_admin { ADMIN } else { &[] })
}

/// A node's images and builds are not a team's.
fn host_sections(view: &View) -> &'static [Section] {
    let is_team = view.user.as_ref().is_some_and(|user| views::user::stacks(user).is_some());
    if is_team && view.connection.engine.is_none() { &[] } else { HOST }
}

/// The pieces of a page that are replaced separately; the first is the navigation.
pub(crate) fn parts(view: &View, page: Page) -> Vec<Html> {
    let current = match view.url.section.as_str() {
        "runs" | "variables" => "stacks",
        "tasks" => "services",
        "files" if view.url.get("node").is_empty() => "local-volumes",
        "files" | "trash" => "volumes",
        "" if view.connection.cluster.is_none() => "containers",
        other => other,
    };
    let node = page.host.as_deref().unwrap_or_default();
    let parent =
        CLUSTER.iter().chain(HOST).find(|section| section.path == current && !view.url.object.is_empty());
    let heading = html! {
        header.heading {
            .title {
                @if let Some(parent) = parent {
                    a.parent href=(Url::section(parent.path).with("node", node)) { (parent.label) }
                }
                h1 { (page.title) }
                (page.state)
            }
            .controls { (page.controls) }
        }
        @if view.is_stale() {
            p.notice.warn {
                "The cluster has no leader. This is what one controller last knew, so it may be out of date. "
                "Running tasks are not affected."
            }
        }
    };
    [navigation(view, current, node), heading].into_iter().chain(page.parts).collect()
}

fn navigation(view: &View, current: &str, node: &str) -> Html {
    let problems = ui::finding::problems(view).count();
    let link = |section: &Section, node: &str| {
        html! {
            a href=(Url::section(section.path).with("node", node)) data-key=(section.key)
                aria-current=[(section.path == current).then_some("page")] {
                svg viewBox="0 0 16 16" aria-hidden="true" { path d=(section.icon) {} }
                (section.label)
                @if section.path == "alerts" && problems > 0 { span.count { (problems) } }
            }
        }
    };
    html! {
        a.skip.button href="#main" { "Skip to content" }
        a.brand href="/" {
            img src=(assets::url("logo.svg")) alt="" width="30" height="30";
            span { strong { "Roadstead" } small { (view.connection.name) } }
        }
        nav aria-label="Pages" {
            @for section in sections(view) { (link(section, "")) }
            @if view.connection.cluster.is_some() && !host_sections(view).is_empty() { small { "One host" } }
            @for section in host_sections(view) { (link(section, node)) }
        }
        .account {
            @if let Some(user) = &view.user {
                p { strong { (user.name) } @if user.name != user.role { " " span.tag { (user.role) } } }
            }
            button.quiet #theme { "Theme" }
            button.quiet.wide #help { "Keys" }
            button.quiet #logout { "Log out" }
        }
    }
}
