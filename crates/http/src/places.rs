//! So many connections at a time, counted apart by what they asked for last: nothing yet, metrics, health, schemas, or pages. Where there is no place left,
//! one of the same kind makes room, never the one that comes: whatever stays open or is busy beside it, a health probe is answered.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;

use crate::Resource;

/// Connections that may be open at the same time and have asked for `asked`.
const fn places_for(asked: Option<Resource>) -> usize {
    match asked {
        // A probe is among these until its request is read: so many others have to come meanwhile before it is lost.
        None => 256,
        Some(Resource::Metrics | Resource::Health | Resource::Console) => 64,
        // Each client keeps its connections.
        Some(Resource::Schemas) => 256,
    }
}

/// The places that all sockets of one server share.
#[derive(Debug, Default)]
pub(crate) struct Places {
    /// Counts what happens on any connection, as the time in which the last of one connection is measured.
    moment: AtomicU64,
    taken: Mutex<HashMap<u64, Taken>>,
}

#[derive(Debug)]
struct Taken {
    /// What the last request was about.
    asked: Option<Resource>,
    last: Arc<AtomicU64>,
    /// Tells the connection that its place is lost, when this is dropped.
    _keep: oneshot::Sender<()>,
}

/// One connection's place, until this is dropped or somebody else needs it.
#[derive(Debug)]
pub(crate) struct Place {
    ticket: Ticket,
    last: Arc<AtomicU64>,
    /// None once the place is lost.
    kept: Option<oneshot::Receiver<()>>,
}

/// Names the place of a connection to those who read its requests.
#[derive(Clone, Debug)]
pub struct Ticket {
    places: Arc<Places>,
    number: u64,
}

impl Places {
    /// A place for the connection that has just come.
    pub(crate) fn take(self: &Arc<Self>) -> Place {
        let (keep, kept) = oneshot::channel();
        let number = self.next_moment();
        let last = Arc::new(AtomicU64::new(number));
        let mut taken = self.taken();
        make_room(&mut taken, None);
        taken.insert(number, Taken { asked: None, last: Arc::clone(&last), _keep: keep });
        drop(taken);
        Place { ticket: Ticket { places: Arc::clone(self), number }, last, kept: Some(kept) }
    }

    fn next_moment(&self) -> u64 {
        self.moment.fetch_add(1, Ordering::Relaxed)
    }

    fn taken(&self) -> MutexGuard<'_, HashMap<u64, Taken>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends the quietest connection that has asked for the same, if there are as many as there may be.
fn make_room(taken: &mut HashMap<u64, Taken>, asked: Option<Resource>) {
    let same = || taken.iter().filter(|(_, place)| place.asked == asked);
    if same().count() >= places_for(asked) {
        let quietest = same().min_by_key(|(_, place)| place.last.load(Ordering::Relaxed));
        if let Some(quietest) = quietest.map(|(number, _)| *number) {
            taken.remove(&quietest);
        }
    }
}

impl Ticket {
    /// A request for this was read: from now on the connection has one of the places that are for the same.
    pub fn asks_for(&self, resource: Resource) {
        let mut taken = self.places.taken();
        // None if the place was lost meanwhile.
        let Some(mut place) = taken.remove(&self.number) else { return };
        make_room(&mut taken, Some(resource));
        place.asked = Some(resource);
        place.last.store(self.places.next_moment(), Ordering::Relaxed);
        taken.insert(self.number, place);
    }

    /// The answer takes its time, and the connection counts as one on which something is sent.
    pub fn works(&self) {
        if let Some(place) = self.places.taken().get(&self.number) {
            place.last.store(self.places.next_moment(), Ordering::Relaxed);
        }
    }
}

impl Place {
    /// What the connection's requests know it by.
    pub(crate) fn ticket(&self) -> &Ticket {
        &self.ticket
    }

    /// Something was sent to the client.
    pub(crate) fn touch(&self) {
        self.last.store(self.ticket.places.next_moment(), Ordering::Relaxed);
    }

    /// The moment of the last request, answer or sign of work.
    pub(crate) fn last(&self) -> u64 {
        self.last.load(Ordering::Relaxed)
    }

    /// Ready once somebody else needs the place.
    pub(crate) fn poll_lost(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(kept) = &mut self.kept {
            // Nothing is ever sent: the other half is dropped.
            let _ = ready!(Pin::new(kept).poll(context));
            self.kept = None;
        }
        Poll::Ready(())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.ticket.places.taken().remove(&self.ticket.number);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn is_lost(place: &mut Place) -> bool {
        place.poll_lost(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn the_quietest_makes_room() {
        let places = Arc::new(Places::default());
        let mut taken: Vec<Place> = (0..places_for(None)).map(|_| places.take()).collect();
        taken[0].touch();
        taken[1].ticket().works();
        assert!(!taken.iter_mut().any(is_lost));
        let newest = places.take();
        assert_eq!(taken.iter_mut().position(is_lost), Some(2));
        drop(taken);
        assert_eq!(places.taken().len(), 1);
        drop(newest);
        assert_eq!(places.taken().len(), 0);
    }

    #[test]
    fn each_kind_makes_room_for_its_own() {
        let places = Arc::new(Places::default());
        let mut probe = places.take();
        probe.ticket().asks_for(Resource::Health);
        let most = places_for(Some(Resource::Metrics));
        let mut scrapes: Vec<Place> = (0..=most).map(|_| places.take()).collect();
        scrapes.iter().for_each(|scrape| scrape.ticket().asks_for(Resource::Metrics));
        let mut silent: Vec<Place> = (0..=places_for(None)).map(|_| places.take()).collect();
        for kind in [&mut scrapes, &mut silent] {
            assert_eq!(kind.iter_mut().position(is_lost), Some(0));
            assert_eq!(kind.iter_mut().filter_map(|place| is_lost(place).then_some(())).count(), 1);
        }
        assert!(!is_lost(&mut probe));
        // Who has lost a place does not get it back by asking.
        scrapes[0].ticket().asks_for(Resource::Health);
        assert!(is_lost(&mut scrapes[0]));
    }
}
