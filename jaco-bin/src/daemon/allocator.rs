//! The daemon's allocator (ADR 0013).

#![allow(unsafe_code, reason = "an allocator cannot be implemented without it")]

use std::alloc::{GlobalAlloc, Layout, System};

use mimalloc::MiMalloc;

/// The size above which mimalloc keeps each block by itself, and the C library takes over.
const LARGE_BYTES: usize = 128 << 10;

/// Takes small blocks from mimalloc, and large ones from the C library.
///
/// If another thread frees a block, mimalloc reuses it only after up to a hundred more allocations
/// of its own thread. With the files of a backup, that would hold most of a gigabyte.
pub struct DaemonAllocator;

fn is_large(size: usize) -> bool {
    size > LARGE_BYTES
}

// SAFETY: A block's size alone selects its allocator, and callers pass the same size when they free
// it. Each block therefore returns to the allocator that made it, under the caller's guarantees.
unsafe impl GlobalAlloc for DaemonAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_large(layout.size()) {
            unsafe { System.alloc(layout) }
        } else {
            unsafe { MiMalloc.alloc(layout) }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_large(layout.size()) {
            unsafe { System.alloc_zeroed(layout) }
        } else {
            unsafe { MiMalloc.alloc_zeroed(layout) }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_large(layout.size()) {
            unsafe { System.dealloc(block, layout) }
        } else {
            unsafe { MiMalloc.dealloc(block, layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        match (is_large(layout.size()), is_large(new_size)) {
            (false, false) => unsafe { MiMalloc.realloc(block, layout, new_size) },
            (true, true) => unsafe { System.realloc(block, layout, new_size) },
            // SAFETY: The caller guarantees that the new size is valid for this alignment. The
            // blocks are distinct, and both have the bytes that are copied.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_keeps_its_bytes_when_it_changes_allocators() {
        let layout = |size| Layout::from_size_align(size, 64).unwrap();
        let mut size = 100;

        // SAFETY: The block has at least 100 bytes, and `size` is always its size.
        unsafe {
            let mut block = DaemonAllocator.alloc_zeroed(layout(size));
            block.add(99).write(7);

            for new_size in [200, LARGE_BYTES + 1, 3 * LARGE_BYTES, LARGE_BYTES] {
                block = DaemonAllocator.realloc(block, layout(size), new_size);
                size = new_size;
                assert_eq!((block.read(), block.add(99).read()), (0, 7));
                assert_eq!(block.addr() % 64, 0);
            }
            DaemonAllocator.dealloc(block, layout(size));
        }
    }
}
