//! The scheduler's random numbers (xorshift64*).

use std::time::Duration;

pub(crate) struct Random(u64);

impl Random {
    /// Each `stream` has its own numbers, so that one more draw in one leaves the others as they were.
    pub(crate) fn new(seed: u64, stream: u64) -> Random {
        let mut random = Random((seed << 8 | stream).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        random.draw();
        random
    }

    pub(crate) fn draw(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.draw().is_multiple_of(count)
    }

    pub(crate) fn up_to(&mut self, longest: Duration) -> Duration {
        Duration::from_micros(self.draw() % (longest.as_micros() as u64 + 1))
    }
}
