import Synchronization

/// An atomic release and acquire pair for passing a value between an event loop's thread and a task
/// on another thread. The writer calls `give()` after writing, and the reader calls `take()` before
/// reading.
///
/// Swift's runtime orders these accesses too. But if the value arrives before the task waits for
/// it, the thread sanitizer does not see that order. On the supported machines the pair costs one
/// move instruction on each side.
package struct Handover: ~Copyable {
  private let mark = Atomic(false)

  package func give() { mark.store(true, ordering: .releasing) }
  package func take() { _ = mark.load(ordering: .acquiring) }
}
