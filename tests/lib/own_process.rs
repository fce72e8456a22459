//! For a Rust test that changes or measures its whole process, which the other tests of its crate share.

use std::process::Command;

/// Set in the child process.
const CHILD_VARIABLE: &str = "STREAM_OWN_PROCESS";

/// Starts the test program again with only the calling test, and runs `test` there. It reaches loopback without a proxy.
pub(crate) fn in_own_process(test: fn()) {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        return test();
    }

    let thread = std::thread::current();
    let name = thread.name().expect("a test's thread has its name");
    let mut command = Command::new(std::env::current_exe().expect("the test program has a path"));
    command.args(["--exact", name]).env(CHILD_VARIABLE, "1").env("NO_PROXY", "127.0.0.1");
    let child = command.output().expect("the test program starts");

    let output = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success(), "{output}{}", String::from_utf8_lossy(&child.stderr));
    assert!(output.contains(" 1 passed;"), "the child process did not run {name}: {output}");
}
