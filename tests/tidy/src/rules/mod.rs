//! One file a rule.

pub mod deletions;
pub mod dependencies;
pub mod documentation;
pub mod gate;
pub mod handlers;
pub mod links;
pub mod machine_paths;
pub mod modules;
pub mod names;
pub mod planted;
pub mod purity;
pub mod size;
pub mod structure;
pub mod test_programs;
pub mod todo;
pub mod traps;
pub mod unused;
pub mod unwrap;
