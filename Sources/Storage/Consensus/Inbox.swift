/// The inputs that wait for a consumer, and whether a new one must start the consumer's next step.
struct Inbox<Element> {
  enum Arrival {
    /// The inbox is closed.
    case refused
    case queued
    /// The caller must start a step.
    case wakes
  }

  private enum Consumer {
    /// A step runs or will run.
    case awake
    /// No step runs. If `isPatient` is true, the consumer expects another element soon.
    case resting(isPatient: Bool)
    case closed
  }

  private var elements: [Element] = []
  private var consumer = Consumer.awake

  /// Adds an element, and returns whether the caller must start the consumer.
  ///
  /// - Parameter canWait: the element need not wake a consumer that expects another one soon.
  mutating func put(_ element: Element, canWait: Bool = false) -> Arrival {
    if case .closed = consumer { return .refused }
    elements.append(element)
    guard case .resting(let isPatient) = consumer, !(canWait && isPatient) else { return .queued }
    consumer = .awake
    return .wakes
  }

  mutating func takeAll() -> [Element] { exchange(&elements, with: []) }

  /// Ends a step. Returns false if elements have arrived, so that another step must follow.
  mutating func rest(patiently: Bool) -> Bool {
    if elements.isEmpty { consumer = .resting(isPatient: patiently) }
    return elements.isEmpty
  }

  /// Refuses further elements, and returns those that were not taken.
  mutating func close() -> [Element] {
    consumer = .closed
    return takeAll()
  }
}
