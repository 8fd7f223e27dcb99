//! The examples at the end of `--help` for the most used commands. They join the grammar only when help is asked for.

use std::fmt::Write as _;

use clap::Command;
use clap::builder::StyledStr;

/// The examples of one command.
struct Examples {
    /// The command's words after `ctl`, and those of its shortcut.
    commands: &'static [&'static str],
    /// Shell text: each command line follows a comment that says what it does.
    script: &'static str,
}

const fn of(commands: &'static [&'static str], script: &'static str) -> Examples {
    Examples { commands, script }
}

const EXAMPLES: &[Examples] = &[
    of(
        &["up", "compose up"],
        "# Deploy the project in this folder, and return when it runs
         ctl up -d --build
         # Deploy one service, and leave the others as they are
         ctl up -d --no-deps web
         # Deploy the same files as a second stack
         ctl up -d -p shop-staging",
    ),
    of(
        &["compose"],
        "# Follow the log of the project's service web, on whichever nodes it runs
         ctl compose logs -f web
         # Open a database's shell in another stack of the project
         ctl compose -p shop-staging exec db psql",
    ),
    of(
        &["env"],
        "# Give the stack the variables of a file that is not in git
         ctl env import production.env
         # Change one, see the plan, and deploy it
         ctl env set SITE_NAME=Shop
         # Give staging a password of its own
         ctl env set -p shop-staging --generate DB_PASSWORD",
    ),
    of(
        &["container run", "run"],
        "# Open a shell in a container that is removed when it exits
         ctl run --rm -it debian:12 bash
         # Serve a folder on port 8080, also after a reboot
         ctl run -d --name web --restart always -p 8080:80 -v /srv/www:/usr/share/nginx/html:ro nginx",
    ),
    of(
        &["container exec", "exec"],
        "# Open a shell in a container
         ctl exec -it web sh
         # Run a command in the first task of the service db, on whichever node it is
         ctl exec db.1 pg_isready
         # In a project's folder, open the shell of its database
         ctl exec db psql",
    ),
    of(
        &["container ls", "ps"],
        "# List the containers that have exited
         ctl ps -a --filter status=exited
         # Choose the columns
         ctl ps --format 'table {{.Names}}\\t{{.Status}}'",
    ),
    of(
        &["container logs", "logs"],
        "# Show the last 100 lines, then follow
         ctl logs --tail 100 --follow web
         # Show the last ten minutes, with timestamps
         ctl logs --since 10m --timestamps web",
    ),
    of(
        &["container stop", "stop"],
        "# Give a database a minute before it is killed
         ctl stop --timeout 1m db",
    ),
    of(
        &["container rm", "rm"],
        "# Remove a running container and its anonymous volumes
         ctl rm --force --volumes web",
    ),
    of(
        &["container cp", "cp"],
        "# Copy a file out of a container
         ctl cp web:/etc/nginx/nginx.conf .
         # Copy a folder's contents into a container
         ctl cp site/. web:/usr/share/nginx/html",
    ),
    of(
        &["inspect"],
        "# Print one field of a container
         ctl inspect --format '{{.State.Status}}' web",
    ),
    of(
        &["image build", "build", "builder build"],
        "# Build the Dockerfile in this folder
         ctl build -t app .
         # Build for two platforms and push
         ctl build --platform linux/amd64,linux/arm64 -t registry.example/app:1 --push .
         # Give RUN a secret that stays out of the image
         ctl build --secret id=npmrc,src=.npmrc -t app .",
    ),
    of(
        &["image ls", "images"],
        "# List the images without a tag
         ctl images --filter dangling=true",
    ),
    of(
        &["image pull", "pull"],
        "# Pull an image for another platform
         ctl pull --platform linux/arm64 debian:12",
    ),
    of(
        &["image push", "push"],
        "# Name an image after its registry, and push it
         ctl tag app registry.example/app:1
         ctl push registry.example/app:1",
    ),
    of(
        &["login"],
        "# Log in from a script
         ctl login --username ci --password-stdin registry.example < token.txt",
    ),
    of(
        &["network create"],
        "# Create a network for the containers of this host
         ctl network create backend
         # Create an encrypted network for services on all nodes
         ctl network create --driver overlay --opt encrypted private",
    ),
    of(
        &["volume create"],
        "# Create a volume, and mount it
         ctl volume create data
         ctl run --rm -v data:/data debian:12 ls /data",
    ),
    of(
        &["volume move"],
        "# See what a move would take, and make it
         ctl volume move shop_db --to n2 --dry-run
         ctl volume move shop_db --to n2",
    ),
    of(
        &["volume restore"],
        "# Return to a snapshot; for backups, see `ctl backup restore`
         ctl volume restore shop_db@before
         # Restore it beside the volume
         ctl volume restore shop_db@before --as shop_db2",
    ),
    of(
        &["volume trash", "volume undelete", "volume purge"],
        "# See what was removed or replaced in the last day
         ctl volume trash
         # Bring a volume back, or all of a stack
         ctl volume undelete shop_db
         ctl volume undelete --stack shop
         # Free its space now
         ctl volume purge shop_db",
    ),
    of(
        &["volume import", "volume export"],
        "# Copy a volume from a Docker host
         ctl volume import shop_db --from-docker ssh://root@old.example
         # Save one as an archive, and put that back
         ctl volume export shop_db db.tar
         ctl volume import --replace shop_db db.tar",
    ),
    of(
        &["backup create"],
        "# Back up everything, or all volumes of a stack at one instant
         ctl backup create
         ctl backup create --stack shop
         # Write the controllers' state into a folder, and keep the newest 14 files there
         ctl backup create --state-only --file /srv/backups --passphrase-file passphrase.txt --keep 14",
    ),
    of(
        &["backup ls", "backup verify"],
        "# List a stack's backups, and check that all their data can be read
         ctl backup ls --stack shop
         ctl backup verify --stack shop
         # Check each week that the stack starts from its latest backup
         ctl backup verify --start shop --every 7d",
    ),
    of(
        &["backup restore"],
        "# Return a stack's volumes to their newest backups that are two hours old or more
         ctl backup restore --stack shop --at 2h
         # Restore one backup beside its volume
         ctl backup restore shop_db@4f0c21ab --as shop_old
         # Restore a volume into a new cluster
         ctl backup restore --volume shop_db --from s3:https://s3.example/shop --secret s3",
    ),
    of(
        &["backup", "backup enable"],
        "# Back everything up each night, and keep six months
         ctl backup enable s3:https://s3.example/prod --secret-file s3.env --at 03:00 --keep 6mo
         # Make the first backup now
         ctl backup create",
    ),
    of(
        &["system prune"],
        "# Remove stopped containers, and all unused networks and images, older than a day
         ctl system prune --all --filter until=24h",
    ),
    of(
        &["dev"],
        "# Start a cluster with a demo service on port 8080
         ctl dev --demo
         # Start again from nothing, in a folder of your choice
         ctl dev --data-dir /srv/cluster --reset",
    ),
    of(
        &["stack deploy", "deploy"],
        "# Build and deploy the compose.yaml of this folder
         ctl deploy
         # A preview with its own URL, on a clone of the data of the stack staging
         ctl deploy --preview pr-12 --data-from staging
         # Merge two files into the stack shop, without a question
         ctl deploy -f compose.yaml -f production.yaml --yes shop",
    ),
    of(
        &["stack follow"],
        "# Deploy each commit of main, with the rights of the user ci
         ctl stack follow shop https://git.example.com/acme/shop.git --branch main --as ci
         # A private repository, and a preview for each pull request
         ctl stack follow shop https://git.example.com/shop --as ci --credential token --previews",
    ),
    of(
        &["stack runs"],
        "# List the runs of the stack shop, and read the build output of one
         ctl stack runs shop
         ctl stack runs shop 12",
    ),
    of(
        &["stack logs"],
        "# Follow two services of the stack shop
         ctl stack logs --follow shop web worker",
    ),
    of(
        &["stack rollback"],
        "# Find an earlier revision, and return to it
         ctl stack revisions shop
         ctl stack rollback --to 3 shop",
    ),
    of(
        &["stack rm"],
        "# Remove a stack, and keep its data
         ctl stack rm shop
         # Also remove its volumes and images from all nodes
         ctl stack rm --volumes --rmi shop",
    ),
    of(
        &["service create"],
        "# Run three replicas behind port 8080 of every node
         ctl service create --name web --replicas 3 --publish 8080:80 nginx
         # Serve a host name over HTTPS
         ctl service create --name site --route www.example.com=80 nginx",
    ),
    of(
        &["service update"],
        "# Roll out a new image, two tasks at a time
         ctl service update --image nginx:1.27 --update-parallelism 2 web
         # Set a variable and a memory limit
         ctl service update --env-add MODE=fast --memory 512m web
         # Run 2 to 20 replicas, depending on their CPU usage
         ctl service update --autoscale min=2,max=20,cpu=70% web",
    ),
    of(
        &["service promote"],
        "# Try a new image on one task
         ctl service update --update-canary 1 --image nginx:1.27 web
         # Give it to the other tasks
         ctl service promote web",
    ),
    of(
        &["service requests"],
        "# See which requests failed or were slow
         ctl service requests web
         # Only those of one route
         ctl service requests --route shop.example.com/api web",
    ),
    of(
        &["service scale"],
        "# Scale two services
         ctl service scale web=10 worker=2",
    ),
    of(
        &["service ps"],
        "# List the tasks that failed, with their errors
         ctl service ps --filter state=failed web",
    ),
    of(
        &["service logs"],
        "# Follow all tasks, from five minutes ago
         ctl service logs --since 5m --follow web",
    ),
    of(
        &["secret create"],
        "# Store a file, and give it to a service as /run/secrets/api-key
         ctl secret create api-key key.txt
         ctl service update --secret-add api-key web",
    ),
    of(
        &["node add"],
        "# Install the packages in a folder over ssh, and join the host
         ctl node add --packages target/debian root@192.0.2.12",
    ),
    of(
        &["node promote", "node demote"],
        "# Have three managers, so that one may fail
         ctl node promote n2 n3
         # Make one of them a worker again
         ctl node demote n3",
    ),
    of(
        &["route"],
        "# Give a service a route; in a Compose file, the key is x-route
         ctl service update --route-add shop.example.com=8080 web
         # Get certificates that browsers trust, and see whether they have arrived
         ctl route update --acme-directory letsencrypt --acme-email ops@example.com
         ctl route ls
         # Replace a certificate whose key has leaked
         ctl route renew shop.example.com",
    ),
    of(
        &["volume snapshot"],
        "# Take a snapshot before a migration
         ctl volume snapshot shop_db@before
         # List the volume's snapshots, and remove that one
         ctl volume snapshot ls shop_db
         ctl volume snapshot rm shop_db@before",
    ),
    of(
        &["volume ls"],
        "# List the volumes of all nodes, with their copies and backups
         ctl volume ls --cluster",
    ),
    of(
        &["node drain"],
        "# See which tasks would move, then move them
         ctl node drain --dry-run n2
         ctl node drain n2",
    ),
    of(
        &["cluster upgrade"],
        "# Check all hosts, and show their order
         ctl cluster upgrade --packages release/ --dry-run",
    ),
    of(
        &["context create"],
        "# Reach a cluster through ssh, and make it the default
         ctl context create prod ssh://root@192.0.2.1
         ctl context use prod",
    ),
    of(
        &["user create"],
        "# Give dora the shop and its previews, and a look at production
         ctl user create dora --role operator --stack 'shop-*' --stack prod=viewer --out dora",
    ),
    of(
        &["user allow", "user can"],
        "# Let dora's services join a network of another team
         ctl user allow dora --add network=proxy
         ctl user can dora use network proxy",
    ),
    of(
        &["issuer add", "user trust"],
        "# Give the rights of the user shop-team to a group of the company's provider
         ctl issuer add corp https://id.example.com --client-id roadstead --client-secret-file secret.txt
         ctl user trust shop-team --issuer corp groups=shop
         # And to the main branch of one repository on GitHub
         ctl issuer add github
         ctl user trust shop-team --issuer github repository_id=4711 ref=refs/heads/main",
    ),
    of(
        &["status"],
        "# See what is wrong. The exit code is 0 if healthy, 11 for a warning, 12 if critical
         ctl status
         # All findings, for a script
         ctl status --output json",
    ),
    of(
        &["events"],
        "# Follow the containers of this host
         ctl events --filter type=container
         # What went wrong in the cluster last night?
         ctl events --cluster --since 12h --filter severity=warning
         # Show the last 20 events of a stack, then follow
         ctl events --cluster --tail 20 --follow --filter stack=shop",
    ),
    of(
        &["alert", "alert receiver add", "alert test"],
        "# Send alerts to a Slack channel, and try it
         ctl alert receiver add team --type slack --url-file slack-url.txt
         ctl alert test team
         # Mail them
         ctl alert receiver add mail --type mail --url smtp://relay --from ops@a.test --to me@a.test
         # Let an outside monitor notice when the whole cluster is gone
         ctl alert receiver add pulse --type heartbeat --url https://monitor.example.com/ping",
    ),
    of(
        &["alert silence", "alert unsilence", "alert ls"],
        "# Work on a node without alerting anybody
         ctl alert silence --check node-down --object n2 --for 2h --comment 'new disk'
         # Find the silence's ID, and end it early
         ctl alert ls
         ctl alert unsilence 1",
    ),
    of(
        &["registry", "registry enable", "registry token create", "registry retain"],
        "# Serve a registry that also caches Docker Hub, and let CI push to it
         ctl registry enable registry.example.com --cache docker.io
         ctl registry token create ci --access push --repository shop
         # Keep the 20 newest tags of each repository
         ctl registry retain '*' 20",
    ),
    of(
        &["trust", "trust require", "image verify"],
        "# Run only your signed images and Docker's official ones
         ctl trust require registry.example.com --key cosign.pub
         ctl trust allow docker.io/library
         ctl trust deny '*'
         ctl image verify registry.example.com/shop/web:1",
    ),
    of(
        &["alert delay"],
        "# Ignore problems that are over within five minutes
         ctl alert delay 5m",
    ),
    of(
        &["dashboard"],
        "# Open the current cluster, or this host, in a browser
         ctl dashboard
         # On a server, behind ssh -L 9000:localhost:9000
         ctl dashboard --no-open --port 9000
         # Log in to the dashboard that the controllers serve
         ctl dashboard --link",
    ),
    of(
        &["top"],
        "# Watch the cluster prod, with no key that changes it
         ctl top --context prod --read-only
         # List the processes of the first task of the service web
         ctl top web.1",
    ),
    of(
        &["container stats", "stats"],
        "# Watch a service and its tasks, on whichever nodes they are
         ctl stats web
         # See what it used last night
         ctl stats --since 12h web
         # Watch all services
         ctl stats --cluster
         # Compare requests, errors and latency of all routes
         ctl stats --type route",
    ),
    of(
        &["support"],
        "# Write an archive to the current directory
         ctl support
         # Include a log that was copied from another host
         ctl support --file report.tar.gz --log n2-agent.log",
    ),
];

/// Adds the examples to the help of a command and of all below it. `words` are the command's words after `ctl`.
pub(super) fn add(command: Command, words: &str) -> Command {
    let command = command.mut_subcommands(|below| {
        let words = format!("{words} {}", below.get_name());
        add(below, words.trim_start())
    });
    let Some(examples) = EXAMPLES.iter().find(|examples| examples.commands.contains(&words)) else {
        return command;
    };
    let header = command.get_styles().get_header();
    let mut text = StyledStr::new();
    // Writing to a string cannot fail.
    let _ = write!(text, "{header}Examples:{header:#}");
    for line in examples.script.lines() {
        let _ = write!(text, "\n  {}", line.trim_start());
    }
    command.after_help(text)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::FromArgMatches;

    use super::*;
    use crate::cli::{Cli, parse};

    /// Splits a line as a shell does, as far as the examples need it: single quotes, and a redirection at the end.
    fn split(line: &str) -> Vec<OsString> {
        let command = line.split(" < ").next().unwrap();
        let words = command.split('\'').enumerate().flat_map(|(index, part)| match index % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        });
        words.map(Into::into).collect()
    }

    #[test]
    fn every_example_parses() {
        let lines = EXAMPLES.iter().flat_map(|examples| examples.script.lines()).map(str::trim);
        for line in lines.filter(|line| !line.starts_with('#')) {
            assert!(line.starts_with("ctl ") && line.len() <= 98, "not a line that fits the help: {line}");
            let parsed = parse(&split(line)).and_then(|matches| Cli::from_arg_matches(&matches));
            assert_eq!(parsed.err().map(|error| error.to_string()), None, "{line}");
        }
    }

    #[test]
    fn the_help_of_each_command_shows_its_examples() {
        for examples in EXAMPLES {
            for command in examples.commands {
                let help = parse(&split(&format!("ctl {command} --help"))).unwrap_err().to_string();
                // Without the line breaks, which depend on the terminal.
                let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
                assert!(words(&help).ends_with(&words(examples.script)), "{command}: {help}");
            }
        }
    }
}
