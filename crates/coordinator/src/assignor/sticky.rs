//! The task assignor of streams groups (KIP-1071). Tasks, members and processes are indexes.
//!
//! In order of priority:
//! 1. Every task has one active owner, and a process has at most one copy of a task.
//! 2. Members differ by at most one active task, and the remainder is spread over the processes.
//! 3. An active task stays where it is, or else goes to a process that has its state.
//! 4. Standby tasks stay with their state, or else go to the least loaded members.

use std::collections::BTreeSet;

#[derive(Clone, Debug, Default)]
pub(crate) struct TaskSpec {
    pub(crate) partition: i32,
    pub(crate) is_stateful: bool,
    /// The member on which it was active.
    pub(crate) owner: Option<usize>,
    /// The other members that have its state, the most recent state first.
    pub(crate) copies: Vec<usize>,
}

/// `tasks` are sorted by subtopology. `process_of` has each member's process, numbered from 0 without gaps.
/// Returns the members of each task: the active one, and then the standbys.
pub(crate) fn assign(tasks: &[TaskSpec], process_of: &[usize], standby_replicas: usize) -> Vec<Vec<usize>> {
    let mut placement = Placement::new(tasks.len(), process_of);
    if !process_of.is_empty() {
        placement.assign_active(tasks);
        placement.assign_standby(tasks, standby_replicas.min(placement.processes.len() - 1));
    }
    placement.members_of
}

struct Placement<'a> {
    process_of: &'a [usize],
    members_of: Vec<Vec<usize>>,
    /// Tasks by member.
    loads: Vec<usize>,
    processes: Vec<Process>,
    /// The processes by [`Process::rank`].
    ranking: BTreeSet<((usize, usize), usize)>,
}

#[derive(Clone, Default)]
struct Process {
    /// Each member after its load.
    members: BTreeSet<(usize, usize)>,
    load: usize,
}

/// Every member gets `base` active tasks, and `spare` members get one more.
struct Quota {
    base: usize,
    spare: usize,
    spare_by_process: Vec<usize>,
}

impl Process {
    /// A load and its member.
    fn least_loaded(&self) -> (usize, usize) {
        *self.members.first().expect("a process has a member")
    }

    /// Its lowest load, and then its average load in thousandths.
    fn rank(&self) -> (usize, usize) {
        (self.least_loaded().0, self.load * 1000 / self.members.len())
    }
}

impl Quota {
    /// Whether a member with this load may take another task, which then counts.
    fn take(&mut self, load: usize, process: usize) -> bool {
        let takes_spare = load == self.base && self.spare > 0 && self.spare_by_process[process] > 0;
        if takes_spare {
            self.spare -= 1;
            self.spare_by_process[process] -= 1;
        }
        takes_spare || load < self.base
    }
}

impl<'a> Placement<'a> {
    fn new(task_count: usize, process_of: &'a [usize]) -> Placement<'a> {
        let mut processes = vec![Process::default(); process_of.iter().max().map_or(0, |last| last + 1)];
        for (member, process) in process_of.iter().enumerate() {
            processes[*process].members.insert((0, member));
        }
        Placement {
            process_of,
            members_of: vec![Vec::new(); task_count],
            loads: vec![0; process_of.len()],
            ranking: processes.iter().map(Process::rank).zip(0..).collect(),
            processes,
        }
    }

    fn assign_active(&mut self, tasks: &[TaskSpec]) {
        let (member_count, process_of) = (self.loads.len(), self.process_of);
        let spare = tasks.len() % member_count;
        let shares = self.processes.iter().map(|process| (spare * process.members.len()).div_ceil(member_count));
        let mut quota = Quota { base: tasks.len() / member_count, spare, spare_by_process: shares.collect() };
        let mut fits = |loads: &[usize], member: usize| quota.take(loads[member], process_of[member]);

        let mut left = keeping_order(tasks, member_count);
        left.retain(|task| !self.place(*task, tasks[*task].owner.filter(|owner| fits(&self.loads, *owner))));
        left.retain(|task| {
            let member = self.near_state(&tasks[*task]).find(|member| fits(&self.loads, *member));
            !self.place(*task, member)
        });
        left.sort_unstable();
        for task in left {
            let member = self.least_loaded().find(|member| fits(&self.loads, *member));
            let is_placed = self.place(task, member);
            assert!(is_placed, "the quotas add up to the number of tasks");
        }
    }

    fn assign_standby(&mut self, tasks: &[TaskSpec], replicas: usize) {
        let stateful = (0..tasks.len()).filter(|task| tasks[*task].is_stateful);
        let mut left: Vec<usize> = stateful.flat_map(|task| std::iter::repeat_n(task, replicas)).collect();
        let load_max = (tasks.len() + left.len()).div_ceil(self.loads.len());
        left.retain(|task| {
            let fits = |member: &usize| self.loads[*member] < load_max && !self.has_copy(*task, *member);
            let member = self.near_state(&tasks[*task]).find(fits);
            !self.place(*task, member)
        });
        for task in left {
            let member = self.least_loaded().find(|member| !self.has_copy(task, *member));
            let is_placed = self.place(task, member);
            assert!(is_placed, "there are more processes than standby replicas");
        }
    }

    /// The members that have the task's state. Each is followed by the least loaded member of its process, which shares its disk.
    fn near_state(&self, task: &TaskSpec) -> impl Iterator<Item = usize> {
        let holders = task.owner.iter().chain(&task.copies);
        holders.flat_map(|member| [*member, self.processes[self.process_of[*member]].least_loaded().1])
    }

    /// One member of each process, the least loaded first.
    fn least_loaded(&self) -> impl Iterator<Item = usize> {
        self.ranking.iter().map(|(_, process)| self.processes[*process].least_loaded().1)
    }

    /// Whether the member's process has the task already.
    fn has_copy(&self, task: usize, member: usize) -> bool {
        self.members_of[task].iter().any(|other| self.process_of[*other] == self.process_of[member])
    }

    /// Returns whether there was a member to give the task to.
    fn place(&mut self, task: usize, member: Option<usize>) -> bool {
        let Some(member) = member else { return false };
        let index = self.process_of[member];
        let process = &mut self.processes[index];
        self.ranking.remove(&(process.rank(), index));
        process.members.remove(&(self.loads[member], member));
        self.loads[member] += 1;
        process.load += 1;
        process.members.insert((self.loads[member], member));
        self.ranking.insert((process.rank(), index));
        self.members_of[task].push(member);
        true
    }
}

/// An overloaded member gives up the tasks that come last: those whose state an underloaded member has, and then the highest
/// partitions, so that it keeps a part of every subtopology.
fn keeping_order(tasks: &[TaskSpec], member_count: usize) -> Vec<usize> {
    let mut owned = vec![0; member_count];
    tasks.iter().filter_map(|task| task.owner).for_each(|owner| owned[owner] += 1);
    let is_underloaded = |member: &usize| owned[*member] < (tasks.len() / member_count).max(1);
    let mut order: Vec<usize> = (0..tasks.len()).collect();
    order.sort_by_cached_key(|task| (tasks[*task].copies.iter().any(is_underloaded), tasks[*task].partition));
    order
}
