use super::*;
use crate::conformance;
use crate::file::FileDisk;
use crate::memory::{Fault, MemoryDisk};
use crate::shortage::is_no_space;

const FAILED: &str = "dir/failed";
const HEALTHY: &str = "dir/healthy";

/// A disk on which the fsync of one of two files has just found no space.
fn after_failure() -> (MemoryDisk, Arc<dyn Disk>) {
    let memory = MemoryDisk::new(0);
    let disk = WatchedDisk::over(memory.clone());
    disk.create_dir("dir".as_ref()).unwrap();
    disk.create(HEALTHY.as_ref()).unwrap();

    let file = disk.create(FAILED.as_ref()).unwrap();
    file.write_at(b"lost", 0).unwrap();
    memory.inject(memory.operations(), Fault::NoSpaceAtSync);
    assert!(is_no_space(&file.sync_data().unwrap_err()));
    (memory, disk)
}

fn sync(disk: &dyn Disk, path: &str) -> io::Result<()> {
    disk.open(path.as_ref()).unwrap().sync_data()
}

#[test]
fn it_conforms() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    conformance::check(&*WatchedDisk::over(FileDisk), scratch.path());
}

#[test]
fn a_failure_sticks_to_the_contents_under_every_name() {
    let (_, disk) = after_failure();
    let error = sync(&*disk, FAILED).unwrap_err();
    assert!(!is_no_space(&error), "space would not bring the data back");
    sync(&*disk, HEALTHY).unwrap();

    let dir = disk.open_dir("dir".as_ref()).unwrap();
    dir.rename("failed", "renamed").unwrap();
    dir.rename("renamed", "renamed").unwrap();
    disk.rename("dir".as_ref(), "moved".as_ref()).unwrap();
    assert!(dir.open("renamed").unwrap().sync_data().is_err());

    disk.link("moved/renamed".as_ref(), "link".as_ref()).unwrap();
    disk.remove("moved/renamed".as_ref()).unwrap();
    disk.create("moved/renamed".as_ref()).unwrap().sync_data().unwrap();
    assert!(sync(&*disk, "link").is_err());
}

#[test]
fn a_failure_stops_volume_syncs_until_its_contents_are_gone() {
    type End = fn(&dyn Disk) -> io::Result<()>;
    let ends: [End; 7] = [
        |disk| disk.create(FAILED.as_ref())?.sync_data(),
        |disk| disk.remove(FAILED.as_ref()),
        |disk| disk.rename(HEALTHY.as_ref(), FAILED.as_ref()),
        |disk| disk.remove_dir_all("dir".as_ref()),
        |disk| disk.open_dir("dir".as_ref())?.create("failed")?.sync_data(),
        |disk| disk.open_dir("dir".as_ref())?.remove("failed"),
        |disk| disk.open_dir("dir".as_ref())?.rename("healthy", "failed"),
    ];
    for (index, end) in ends.into_iter().enumerate() {
        let (_, disk) = after_failure();
        let volume = disk.volume("".as_ref()).unwrap();
        assert!(!volume.is_reliable());
        assert!(volume.sync_all().is_err());

        end(&*disk).unwrap();
        assert!(volume.is_reliable(), "{index}");
        volume.sync_all().unwrap();
    }
}

#[test]
fn the_failure_of_a_removed_file_does_not_stay() {
    let (memory, disk) = after_failure();
    let file = disk.open(FAILED.as_ref()).unwrap();
    disk.remove(FAILED.as_ref()).unwrap();

    memory.inject(memory.operations(), Fault::Io);
    assert!(file.sync_data().is_err());
    disk.volume("".as_ref()).unwrap().sync_all().unwrap();
}

#[test]
fn a_failed_volume_sync_is_not_repeated_and_fails_the_files_that_it_dropped() {
    let (memory, disk) = after_failure();
    disk.create(FAILED.as_ref()).unwrap().write_at(b"lost", 0).unwrap();
    let volume = disk.volume("".as_ref()).unwrap();

    memory.inject(memory.operations(), Fault::Io);
    assert!(volume.sync_all().is_err());
    assert!(volume.sync_all().is_err());
    assert!(sync(&*disk, FAILED).is_err());
    sync(&*disk, HEALTHY).unwrap();
}

#[test]
fn a_disk_that_is_always_busy_is_not_hung() {
    let in_flight = InFlight::default();
    assert_eq!([(); 4].map(|()| in_flight.run(|| in_flight.tick())), [0; 4]);
}

#[test]
fn operations_that_return_do_not_hide_one_that_hangs() {
    let in_flight = InFlight::default();
    assert_eq!(in_flight.run(|| [(); 4].map(|()| in_flight.run(|| in_flight.tick()))), [0, 1, 2, 3]);
    assert_eq!(in_flight.tick(), 0);
}
