import Base

/// A queue for one consumer thread, which can wait for new elements or a timeout.
final class Inbox<Element>: Sendable {
  private struct State {
    var elements: [Element] = []
    var isClosed = false
    /// The thread expects another element soon, so elements that can wait do not wake it.
    var isPatient = false
    var isAsleep = false

    mutating func takeAll() -> [Element] {
      isAsleep = false
      defer { elements = [] }
      return elements
    }
  }

  private let state = Monitor(State())

  /// - Parameter canWait: the element need not wake a consumer that waits patiently.
  /// - Returns: false if the inbox is closed.
  @discardableResult
  func put(_ element: Element, canWait: Bool = false) -> Bool {
    let (isTaken, wakes) = state.withLock { state in
      if state.isClosed { return (false, false) }
      state.elements.append(element)
      let wakes = state.isAsleep && !(canWait && state.isPatient)
      // The thread takes all elements at once, so later ones need no signal.
      if wakes { state.isAsleep = false }
      return (true, wakes)
    }
    if wakes { state.signal() }
    return isTaken
  }

  /// Whether the thread waits and no element has woken it.
  var isAwaited: Bool { state.withLock { $0.isAsleep } }

  /// Closes the inbox and returns the elements that were not taken.
  func close() -> [Element] {
    state.withLock { state in
      state.isClosed = true
      defer { state.elements = [] }
      return state.elements
    }
  }

  /// Waits for elements and returns all of them, or none after a timeout.
  ///
  /// - Parameter patiently: ignore elements that can wait until another one arrives.
  func take(withinNanoseconds wait: UInt64, patiently: Bool) -> [Element] {
    let deadline = SystemClock().monotonicNanoseconds() + wait
    var isFirstLook = true
    let taken = state.wait(untilNanoseconds: deadline) { state -> [Element]? in
      if isFirstLook && state.elements.isEmpty {
        (state.isAsleep, state.isPatient) = (true, patiently)
      }
      isFirstLook = false
      return state.isAsleep ? nil : state.takeAll()
    }
    return taken ?? state.withLock { $0.takeAll() }
  }
}
