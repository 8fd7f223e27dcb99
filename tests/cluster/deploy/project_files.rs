//! Files and folders of the project that services bind-mount.
