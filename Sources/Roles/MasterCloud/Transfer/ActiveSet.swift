import Base

/// The uploads or moves that this process is working on. The sweep must not abort them.
final class ActiveSet<Element: Hashable & Sendable>: Sendable {
  private let elements = Locked<Set<Element>>([])

  func insert(_ element: Element) { elements.withLock { _ = $0.insert(element) } }
  func remove(_ element: Element) { elements.withLock { _ = $0.remove(element) } }
  func contains(_ element: Element) -> Bool {
    elements.withLock { $0.contains(element) }
  }
}
