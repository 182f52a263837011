/// Planned events in order of time. Events at the same time keep the order in which they were
/// added.
struct EventQueue<Event> {
  /// An event's entry in the heap. The events are stored separately, because they are large and the
  /// heap moves its entries often.
  private struct Key {
    var time: UInt64
    var number: UInt64
    var slot: Int

    func isBefore(_ other: Key) -> Bool { (time, number) < (other.time, other.number) }
  }

  private var heap: [Key] = []
  private var events: [Event?] = []
  private var freeSlots: [Int] = []
  private var nextNumber: UInt64 = 0

  var nextTime: UInt64? { heap.first?.time }

  mutating func add(_ event: Event, at time: UInt64) {
    let slot = freeSlots.popLast() ?? events.count
    if slot == events.count { events.append(event) } else { events[slot] = event }
    let key = Key(time: time, number: nextNumber, slot: slot)
    nextNumber += 1
    heap.append(key)
    var child = heap.count - 1
    while child > 0 {
      let parent = (child - 1) / 2
      guard key.isBefore(heap[parent]) else { break }
      heap[child] = heap[parent]
      child = parent
    }
    heap[child] = key
  }

  mutating func next() -> (time: UInt64, event: Event)? {
    guard let first = heap.first else { return nil }
    let last = heap.removeLast()
    if !heap.isEmpty {
      var parent = 0
      while true {
        var child = 2 * parent + 1
        guard child < heap.count else { break }
        if child + 1 < heap.count && heap[child + 1].isBefore(heap[child]) { child += 1 }
        guard heap[child].isBefore(last) else { break }
        heap[parent] = heap[child]
        parent = child
      }
      heap[parent] = last
    }
    freeSlots.append(first.slot)
    return (first.time, events[first.slot].take()!)
  }
}

/// A queue of events in order of time, for the simulator of the whole cluster. An event is an
/// instance of any class. Events with the same time keep the order in which they were added.
///
/// It wraps `EventQueue`, because another module could not specialize that generic type.
package struct ObjectQueue {
  private var queue = EventQueue<AnyObject>()

  package init() {}

  package mutating func add(_ event: AnyObject, at time: UInt64) { queue.add(event, at: time) }

  package mutating func next() -> (time: UInt64, event: AnyObject)? { queue.next() }
}
