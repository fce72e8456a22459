//! Runs a test in virtual time, with a seed that decides the order of its threads and packets (`tests/scheduler`).
//!
//! Each run is a new process: the test program starts itself with only the calling test, and that copy runs the script and exits.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::permit::Permit;

/// In a run's process: its seed, a space, and the bugs to plant.
const RUN_VARIABLE: &str = "STREAM_VIRTUAL_RUN";
/// The seeds of scripted tests, as a range such as `0..100`.
const SEEDS_VARIABLE: &str = "STREAM_SCRIPT_SEEDS";
/// Most scripts find their bug with every seed, but some leave a race to the scheduler.
const SCRIPT_HUNT_SEEDS: u64 = 10;
/// Begins a run's last line.
const RESULT_PREFIX: &str = "RESULT ";

/// The virtual host of one test's script.
#[derive(Debug)]
pub struct VirtualHost {
    test: String,
}

/// How a run ended.
#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    /// The message of the script's panic.
    pub failure: Option<String>,
    /// A hash of the output, and of which thread ran when.
    pub fingerprint: u64,
    /// In virtual time.
    pub elapsed: Duration,
    /// The trace, and what the script printed.
    pub output: String,
}

impl VirtualHost {
    /// `script` gets the seed and the bugs to plant. Call this once in a test, first: in a run's own process it does not return.
    pub fn new(script: impl AsyncFnOnce(u64, &'static str) + Send) -> VirtualHost {
        if let Ok(run) = std::env::var(RUN_VARIABLE) {
            let (seed, bugs) = run.leak().split_once(' ').expect("a seed and bugs");
            run_here(seed.parse().expect("a seed is a number"), bugs, script);
        }
        VirtualHost { test: std::thread::current().name().expect("a test's thread has its name").to_owned() }
    }

    /// Runs seeds with a planted bug until one fails, and panics if none does, or if its message lacks `reason`.
    pub fn hunt(&self, bug: &str, reason: &str, seeds: impl Iterator<Item = u64>) {
        let found = seeds.map(|seed| self.run(seed, bug)).find_map(|report| Some((report.failure.clone()?, report)));
        let (failure, report) = found.unwrap_or_else(|| panic!("{bug} was not found"));
        assert!(failure.contains(reason), "{}\n{bug} was found for another reason: {failure}", report.output);
        println!("{bug} was found by seed {}", report.seed);
    }

    /// The same seed gives the same report.
    pub fn run(&self, seed: u64, bugs: &str) -> Report {
        let _permit = Permit::acquire();
        let scratch = new_scratch_dir();
        let mut command = Command::new(std::env::current_exe().expect("the test program has a path"));
        command.args(["--exact", &self.test, "--nocapture", "--test-threads=1"]).stdin(Stdio::null());
        stream_scheduler::isolate(&mut command);
        command.env(RUN_VARIABLE, format!("{seed} {bugs}")).env("TMPDIR", &scratch).current_dir(&scratch);
        let process = command.output().expect("the test program starts");
        let _ = std::fs::remove_dir_all(&scratch);
        let output = String::from_utf8_lossy(&process.stdout).replace(&*scratch.to_string_lossy(), "TMPDIR");
        let mut hasher = DefaultHasher::new();
        output.hash(&mut hasher);
        let result =
            output.lines().last().and_then(|line| serde_json::from_str(line.strip_prefix(RESULT_PREFIX)?).ok());
        let (failure, elapsed, _schedule): (_, _, u64) = result.unwrap_or_else(|| {
            let errors = String::from_utf8_lossy(&process.stderr);
            (Some(format!("the run ended with {}: {errors}", process.status)), Duration::ZERO, 0)
        });
        Report { seed, failure, fingerprint: hasher.finish(), elapsed, output }
    }
}

impl Report {
    /// Fails the test, with the run's output, if the run failed.
    pub fn assert_passed(&self) {
        if let Some(failure) = &self.failure {
            println!("{}", self.output);
            panic!("seed {} on the virtual host: {failure}", self.seed);
        }
    }
}

/// Runs a script on the virtual host, and then on the machine's own threads, clock and network.
pub fn on_both_hosts(script: impl AsyncFn() + Sync) {
    on_virtual_host(&script);
    on_threaded_host(script());
}

/// For a script that needs the virtual host's faults, or waits for long. It is skipped where the C library is not glibc.
pub fn on_virtual_host(script: impl AsyncFnOnce() + Send) {
    script_finds(&[], script);
}

/// The same, but in a build that has planted bugs the script must also fail with each of `bugs`, which are
/// pairs of a bug and a part of the failure's message.
pub fn script_finds(bugs: &[(&str, &str)], script: impl AsyncFnOnce() + Send) {
    let host = VirtualHost::new(async move |_, _| script().await);
    if !stream_scheduler::IS_SUPPORTED {
        return;
    }
    seeds_in(SEEDS_VARIABLE).unwrap_or(0..1).for_each(|seed| host.run(seed, "").assert_passed());
    for (bug, reason) in bugs.iter().filter(|_| stream_types::planted::ARE_AVAILABLE) {
        host.hunt(bug, reason, 0..SCRIPT_HUNT_SEEDS);
    }
}

/// Runs a script on this thread, in real time.
pub fn on_threaded_host<T>(script: impl Future<Output = T>) -> T {
    let _permit = Permit::acquire();
    block_on(script)
}

fn block_on<T>(script: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("the machine has descriptors").block_on(Box::pin(script))
}

/// The range that an environment variable names as `100..200`.
pub fn seeds_in(variable: &str) -> Option<std::ops::Range<u64>> {
    let seeds = std::env::var(variable).ok()?;
    let range = seeds.split_once("..").and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?));
    Some(range.unwrap_or_else(|| panic!("{variable} is a range such as 100..200, not {seeds}")))
}

/// Whether this thread runs in virtual time.
pub(crate) fn is_virtual() -> bool {
    stream_scheduler::summary().is_some()
}

fn run_here(seed: u64, bugs: &'static str, script: impl AsyncFnOnce(u64, &'static str) + Send) -> ! {
    println!();
    // For every thread of the run, including the object store's, which belong to no node.
    stream_types::planted::choose(bugs.to_owned());
    stream_scheduler::run(seed, move || {
        let script = std::panic::AssertUnwindSafe(|| block_on(script(seed, bugs)));
        let failure = std::panic::catch_unwind(script).err().map(|panic| match panic.downcast::<String>() {
            Ok(message) => *message,
            Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or("a panic").to_owned(),
        });
        let summary = stream_scheduler::summary().expect("this thread is scheduled");
        let result = serde_json::json!([failure, summary.elapsed, summary.schedule]);
        let _ = writeln!(std::io::stdout(), "{RESULT_PREFIX}{result}");
    })
}

/// Its path has a fixed length and ignores the shell's `TMPDIR`, because the lengths of paths decide addresses in memory.
fn new_scratch_dir() -> PathBuf {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let name = format!("hanzo-virtual-{:08x}-{:08x}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
    let dir = Path::new("/tmp").join(name);
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir(&dir).expect("the temporary directory is writable");
    dir
}
