//! The steps that give data up on purpose, or bring it back.

use super::{Backup, Drill, files};

impl Drill<'_, '_> {
    pub(super) fn change_volume(&mut self) {
        let stack = self.any_stack();
        match self.rng.index(4) {
            0 => {
                let said = self.ctl(&format!("stack rollback --yes --volumes {stack}"));
                self.follow_plan(stack, said);
            }
            1 => self.deploy(stack, &files::anonymous(stack)),
            2 => self.deploy(stack, &format!("{stack}_other")),
            _ => self.deploy(stack, &format!("{stack}_data")),
        }
    }

    /// One that a service mounts has to stay, whatever the command answers.
    pub(super) fn remove_volume(&mut self) {
        let volume = format!("{}_{}", self.any_stack(), self.rng.pick(&["data", "other"]));
        if self.ctl(&format!("volume rm {volume}")).is_some()
            && !self.mounts.values().any(|mounted| *mounted == volume)
        {
            self.data.remove(&volume);
            self.ctl(&format!("volume purge {volume}"));
        }
    }

    pub(super) fn remove_stack(&mut self) {
        let stack = self.any_stack();
        let Some(mut volume) = self.mounts.remove(stack) else { return };
        let rows = self.data(&volume).rows.clone();
        let way = self.rng.index(4);
        let backup = if way == 1 { self.back_up_for_rename(&volume) } else { None };
        if way < 2 {
            self.ctl(&format!("stack rm {stack}"));
        } else {
            self.ctl(&format!("stack rm --volumes --force {stack}"));
            self.data.retain(|name, _| !name.starts_with(stack));
        }
        let renamed = format!("{stack}_{}", if volume.ends_with("other") { "data" } else { "other" });
        if way == 1 && self.ctl(&format!("volume rename --replace {volume} {renamed}")).is_some() {
            self.data.remove(&std::mem::replace(&mut volume, renamed));
        }
        if way == 2 {
            self.ctl(&format!("volume undelete {volume}"));
        }
        self.deploy(stack, &volume);
        if let Some(id) = backup {
            let listed = self.ctl(&format!("backup ls --volume {volume}"));
            assert!(
                listed.is_some_and(|listed| listed.contains(&id)),
                "a rename has cut {volume} off from its backups"
            );
        }
        if way == 3 {
            self.settle();
            self.ctl(&format!("volume undelete {volume}"));
        }
        self.expect(&volume, rows);
    }

    /// The ID of a new backup of a volume, if that has a destination.
    fn back_up_for_rename(&mut self, volume: &str) -> Option<String> {
        let said = self.ctl(&format!("backup create --volume {volume}"))?;
        self.note_backups(Some(said));
        self.backups.last().map(|backup| backup.id.clone())
    }

    /// Notes each `VOLUME@ID` that a command has printed.
    pub(super) fn note_backups(&mut self, said: Option<String>) {
        for (volume, id) in
            said.unwrap_or_default().split_whitespace().filter_map(|word| word.split_once('@'))
        {
            let rows = self.data(volume).rows.clone();
            self.data(volume).backed_up.clone_from(&rows);
            let repository = self.details(volume)["repository"].clone();
            self.backups.push(Backup { volume: volume.to_owned(), id: id.to_owned(), repository, rows });
        }
    }

    pub(super) fn back_up(&mut self) {
        for volume in self.mounts.clone().into_values() {
            let command = *self.rng.pick(&["backup create --volume", "volume backup"]);
            let said = self.ctl(&format!("{command} {volume}"));
            self.note_backups(said);
        }
    }

    pub(super) fn back_up_cluster(&mut self) {
        if self.rng.percent(25) {
            self.ctl("backup disable");
        } else if self
            .ctl(&format!("backup enable {}/all --secret-file keys --keep 7d", self.store()))
            .is_some()
        {
            let said = self.ctl("backup create");
            self.note_backups(said);
        }
    }

    /// Any backup that a mounted volume's repository should still have.
    pub(super) fn restore(&mut self) {
        let mut backups = Vec::new();
        for volume in self.mounts.values() {
            let repository = &self.details(volume)["repository"];
            backups.extend(
                self.backups
                    .iter()
                    .filter(|it| it.volume == *volume && it.repository == *repository)
                    .cloned(),
            );
        }
        if backups.is_empty() {
            return self.back_up();
        }
        let Backup { volume, id, rows, .. } = self.rng.pick(&backups).clone();
        let before = self.data(&volume).rows.clone();
        let command = *self.rng.pick(&["backup restore --yes", "volume restore"]);
        assert!(
            self.ctl(&format!("{command} {volume}@{id}")).is_some(),
            "the cluster is healthy, but a backup does not restore"
        );
        self.expect(&volume, rows);
        if self.rng.percent(40) {
            self.settle();
            self.ctl(&format!("volume undelete {volume}"));
            self.expect(&volume, before);
        }
    }

    /// Saves a volume in one of four ways, writes more, and returns to what was saved.
    pub(super) fn save_and_return(&mut self) {
        let stack = self.any_stack();
        let volume = self.volume_of(stack);
        let snapshot = format!("{volume}@step{}", self.script.len());
        let ways = [
            [format!("backup create --stack {stack}"), format!("backup restore --yes --stack {stack}")],
            [format!("stack backup {stack}"), format!("stack restore {stack}")],
            [format!("volume snapshot {snapshot}"), format!("volume restore {snapshot}")],
            [
                format!("volume export {volume} saved.tar"),
                format!("volume import --replace {volume} saved.tar"),
            ],
        ];
        let rows = self.data(&volume).rows.clone();
        let first = self.rng.index(ways.len());
        let Some([_, back]) = ways[first..].iter().find(|[save, _]| self.ctl(save).is_some()) else { return };
        self.settle();
        assert!(self.ctl(back).is_some(), "the cluster is healthy, but what was saved does not come back");
        self.expect(&volume, rows);
    }

    /// And back again, so that the files and the controllers' backups stay right.
    pub(super) fn change_password(&mut self) {
        let volume = self.any_volume();
        for password in ["another-one", "open-sesame"] {
            self.write("password", password);
            self.ctl(&format!("backup password password --volume {volume}"));
        }
    }
}
