//! A bounded queue that loses the events of the principal with the most, so that a flood displaces only itself.

use std::collections::{BTreeMap, HashMap, VecDeque};

use stream_security::Principal;

/// A principal's name. `None` for the broker itself, and for clients that did not authenticate.
type Owner = Option<Box<str>>;

/// Items leave in the order of their arrival.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    capacity: usize,
    next_number: u64,
    items: BTreeMap<u64, (Owner, T)>,
    /// The numbers of each owner's items, ascending. No list is empty.
    numbers: HashMap<Owner, VecDeque<u64>>,
}

impl<T> FairQueue<T> {
    pub(super) fn new(capacity: usize) -> FairQueue<T> {
        FairQueue { capacity, next_number: 0, items: BTreeMap::new(), numbers: HashMap::new() }
    }

    /// Returns the item that a full queue drops: the newest one of the principal with the most.
    pub(super) fn push(&mut self, principal: Option<&Principal>, item: T) -> Option<T> {
        let owner: Owner = principal.map(|principal| principal.name().into());
        self.numbers.entry(owner.clone()).or_default().push_back(self.next_number);
        self.items.insert(self.next_number, (owner, item));
        self.next_number += 1;
        if self.items.len() <= self.capacity {
            return None;
        }

        let longest = self.numbers.values_mut().max_by_key(|numbers| (numbers.len(), numbers.back().copied()))?;
        let (owner, dropped) = self.items.remove(&longest.pop_back()?)?;
        self.remove_if_empty(&owner);
        Some(dropped)
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let (_, (owner, item)) = self.items.pop_first()?;
        self.numbers.get_mut(&owner)?.pop_front();
        self.remove_if_empty(&owner);
        Some(item)
    }

    fn remove_if_empty(&mut self, owner: &Owner) {
        if self.numbers.get(owner).is_some_and(VecDeque::is_empty) {
            self.numbers.remove(owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_only_itself_and_the_order_stays() {
        let (mallory, alice) = (Principal::user("mallory"), Principal::user("alice"));
        let mut queue = FairQueue::new(5);
        let mut dropped = Vec::new();
        for item in 0..20 {
            let principal = if item == 10 || item == 15 { &alice } else { &mallory };
            dropped.extend(queue.push(Some(principal), item));
        }

        assert_eq!(Vec::from_iter(std::iter::from_fn(|| queue.pop())), [0, 1, 2, 10, 15]);
        assert_eq!(dropped.len(), 15);
        assert!(queue.numbers.is_empty());
    }
}
