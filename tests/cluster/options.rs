//! Each container option, set through each entrance, shows in each `inspect` and in the kernel.
