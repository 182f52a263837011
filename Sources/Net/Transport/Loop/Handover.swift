import Synchronization

/// Orders memory between a loop's thread and a task that runs elsewhere.
///
/// Swift's runtime does this too, but if the answer arrives before the task waits, the thread
/// sanitizer does not see it. On the supported machines this costs one move on each side.
package struct Handover: ~Copyable {
  private let mark = Atomic(false)

  package func give() { mark.store(true, ordering: .releasing) }
  package func take() { _ = mark.load(ordering: .acquiring) }
}
