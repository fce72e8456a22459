//! The tokens of a JSON text. Every function returns `None` for a syntax error, and for what is better left to the
//! library.

/// A longer number may not fit a float.
const NUMBER_BYTES_MAX: usize = 40;
const EXPONENT_DIGITS_MAX: usize = 2;

pub(super) struct Scanner<'a> {
    text: &'a str,
    position: usize,
}

/// A string as it is written.
#[derive(Clone, Copy)]
pub(super) struct Quoted<'a> {
    /// Without the quotes.
    pub(super) content: &'a str,
    pub(super) has_escapes: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, position: 0 }
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    /// What was read since `start`.
    pub(super) fn since(&self, start: usize) -> Option<&'a str> {
        self.text.get(start..self.position)
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match self.byte()? {
                b' ' | b'\n' | b'\t' | b'\r' => self.position += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips white space, and `byte` if that follows.
    #[inline]
    pub(super) fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.position += usize::from(is_next);
        is_next
    }

    #[inline]
    pub(super) fn expect(&mut self, byte: u8) -> Option<()> {
        self.skip(byte).then_some(())
    }

    pub(super) fn literal(&mut self, literal: &str) -> Option<()> {
        let is_next = self.rest().starts_with(literal.as_bytes());
        is_next.then(|| self.position += literal.len())
    }

    #[inline]
    pub(super) fn string(&mut self) -> Option<Quoted<'a>> {
        self.expect(b'"')?;
        let start = self.position;
        let mut has_escapes = false;

        loop {
            self.position += plain_bytes(self.rest());
            match self.byte()? {
                b'"' => break,
                b'\\' => self.escape()?,
                _ => return None,
            }
            has_escapes = true;
        }

        let content = self.since(start)?;
        self.position += 1;
        Some(Quoted { content, has_escapes })
    }

    /// Returns whether it is written without a fraction and an exponent.
    pub(super) fn number(&mut self) -> Option<bool> {
        let start = self.position;
        self.skip_one_of(b"-");
        if !self.skip_one_of(b"0") {
            self.digits()?;
        }

        let whole_end = self.position;
        if self.skip_one_of(b".") {
            self.digits()?;
        }
        if self.skip_one_of(b"eE") {
            self.skip_one_of(b"+-");
            if self.digits()? > EXPONENT_DIGITS_MAX {
                return None;
            }
        }
        (self.position - start <= NUMBER_BYTES_MAX).then_some(self.position == whole_end)
    }

    fn escape(&mut self) -> Option<()> {
        self.position += 1;
        if self.skip_one_of(b"\"\\/bfnrt") {
            return Some(());
        }

        match self.code_unit()? {
            0xd800..0xdc00 => {
                self.literal("\\")?;
                (0xdc00..0xe000).contains(&self.code_unit()?).then_some(())
            }
            0xdc00..0xe000 => None,
            _ => Some(()),
        }
    }

    fn code_unit(&mut self) -> Option<u32> {
        self.literal("u")?;
        let digits = self.rest().first_chunk::<4>()?;
        self.position += digits.len();
        digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
    }

    /// At least one. Returns how many.
    fn digits(&mut self) -> Option<usize> {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.position += count;
        (count > 0).then_some(count)
    }

    fn skip_one_of(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.byte().is_some_and(|byte| bytes.contains(&byte));
        self.position += usize::from(is_next);
        is_next
    }

    #[inline]
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        self.text.as_bytes().get(self.position..).unwrap_or_default()
    }
}

/// How many bytes come before the first quote, backslash or control character. Eight are compared at a time.
#[inline]
fn plain_bytes(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    // Subtracting borrows the top bit of each byte that is smaller. Only bytes behind such a one can be marked wrongly.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);

    let (words, rest) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let marks = equal(word, b'"') | equal(word, b'\\') | below(word, b' ');
        if marks != 0 {
            return 8 * index + marks.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}
