//! The iterators of maps and sets. All of them go in key order.

use alloc::vec::{self, Vec};
use core::slice;

use crate::chunks::{Chunks, Position};

/// The entries of consecutive chunks. `Iterator::flatten` would generate several times the code.
#[derive(Clone)]
pub(crate) struct Cursor<I, C> {
    front: I,
    middle: C,
    back: I,
}

type Borrowed<'a, K, V> = Cursor<slice::Iter<'a, (K, V)>, slice::Iter<'a, Vec<(K, V)>>>;
type Mutable<'a, K, V> = Cursor<slice::IterMut<'a, (K, V)>, slice::IterMut<'a, Vec<(K, V)>>>;
type Owned<K, V> = Cursor<vec::IntoIter<(K, V)>, vec::IntoIter<Vec<(K, V)>>>;

impl<I, C> Cursor<I, C>
where
    I: DoubleEndedIterator + ExactSizeIterator,
    C: DoubleEndedIterator<Item: IntoIterator<IntoIter = I>>,
{
    #[inline]
    fn next(&mut self) -> Option<I::Item> {
        if self.front.len() == 0 {
            self.refill_front();
        }
        self.front.next()
    }

    #[inline(never)]
    fn refill_front(&mut self) {
        match self.middle.next() {
            Some(chunk) => self.front = chunk.into_iter(),
            None => core::mem::swap(&mut self.front, &mut self.back),
        }
    }

    fn next_back(&mut self) -> Option<I::Item> {
        if self.back.len() == 0 {
            match self.middle.next_back() {
                Some(chunk) => self.back = chunk.into_iter(),
                None => return self.front.next_back(),
            }
        }
        self.back.next_back()
    }
}

impl<K, V> Chunks<K, V> {
    pub(crate) fn cursor(&self) -> Borrowed<'_, K, V> {
        Cursor { front: [].iter(), middle: self.leading.iter(), back: self.last.iter() }
    }

    pub(crate) fn cursor_mut(&mut self) -> Mutable<'_, K, V> {
        Cursor { front: [].iter_mut(), middle: self.leading.iter_mut(), back: self.last.iter_mut() }
    }

    pub(crate) fn into_cursor(self) -> Owned<K, V> {
        let front = vec::IntoIter::default();
        Cursor { front, middle: self.leading.into_iter(), back: self.last.into_iter() }
    }

    #[inline(never)]
    pub(crate) fn between(&self, start: Position, end: Position) -> Borrowed<'_, K, V> {
        let end = end.max(start);
        let back = &self.chunk(end.chunk)[..end.index];
        if start.chunk == end.chunk {
            return Cursor {
                front: back[start.index..].iter(),
                middle: [].iter(),
                back: [].iter(),
            };
        }
        let front = self.leading[start.chunk][start.index..].iter();
        Cursor { front, middle: self.leading[start.chunk + 1..end.chunk].iter(), back: back.iter() }
    }
}

/// Defines an iterator over a whole map, from a cursor and the number of remaining entries.
macro_rules! whole_iterator {
    ($name:ident<$($life:lifetime)?>, $cursor:ident, $item:ty, $entry:pat => $result:expr) => {
        #[doc = concat!("An iterator that yields `", stringify!($item), "` for each entry.")]
        #[non_exhaustive]
        pub struct $name<$($life,)? K, V>(pub(crate) $cursor<$($life,)? K, V>, pub(crate) usize);

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                self.1 = self.1.checked_sub(1)?;
                let $entry = self.0.next()?;
                Some($result)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.1, Some(self.1))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($life,)? K, V> DoubleEndedIterator for $name<$($life,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                self.1 = self.1.checked_sub(1)?;
                let $entry = self.0.next_back()?;
                Some($result)
            }
        }

        impl<$($life,)? K, V> ExactSizeIterator for $name<$($life,)? K, V> {}
    };
}

whole_iterator!(Iter<'a>, Borrowed, (&'a K, &'a V), (key, value) => (key, value));
whole_iterator!(Keys<'a>, Borrowed, &'a K, (key, _) => key);
whole_iterator!(Values<'a>, Borrowed, &'a V, (_, value) => value);
whole_iterator!(IterMut<'a>, Mutable, (&'a K, &'a mut V), (key, value) => (&*key, value));
whole_iterator!(ValuesMut<'a>, Mutable, &'a mut V, (_, value) => value);
whole_iterator!(IntoIter<>, Owned, (K, V), entry => entry);
whole_iterator!(IntoKeys<>, Owned, K, (key, _) => key);
whole_iterator!(IntoValues<>, Owned, V, (_, value) => value);

macro_rules! range_iterator {
    ($name:ident, $item:ty, $entry:pat => $result:expr) => {
        #[doc = concat!("An iterator that yields `", stringify!($item), "` for a range of keys.")]
        #[non_exhaustive]
        pub struct $name<'a, K, V>(pub(crate) Borrowed<'a, K, V>);

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                self.0.next().map(|$entry| $result)
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<'a, K, V> DoubleEndedIterator for $name<'a, K, V> {
            fn next_back(&mut self) -> Option<$item> {
                self.0.next_back().map(|$entry| $result)
            }
        }
    };
}

range_iterator!(Range, (&'a K, &'a V), (key, value) => (key, value));
range_iterator!(KeyRange, &'a K, (key, _) => key);

/// `derive(Clone)` would require keys and values to be `Clone`.
macro_rules! clone_iterators {
    ($($name:ident($($field:tt),+)),+) => {$(
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self($(self.$field.clone()),+)
            }
        }
    )+};
}

clone_iterators!(Iter(0, 1), Keys(0, 1), Values(0, 1), Range(0), KeyRange(0));
