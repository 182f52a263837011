/// The elements of a collection in order, each with a value that was loaded ahead of its turn. A
/// loop over it waits for one round trip where a plain loop would wait for several.
///
/// An error is thrown at the turn of its element. When the loop ends, running loads are cancelled.
public final class Lookahead<Item: Sendable, Value: Sendable>: AsyncSequence, AsyncIteratorProtocol
{
  private var waiting: ArraySlice<Item>
  private var started: [(item: Item, task: Task<Value, any Error>)] = []
  private var window: Int
  private let limit: Int
  private let load: @Sendable (Item) async throws -> Value

  fileprivate init(
    _ items: [Item], first: Int, limit: Int, load: @escaping @Sendable (Item) async throws -> Value
  ) {
    waiting = items[...]
    window = first
    self.limit = limit
    self.load = load
  }

  deinit { for (_, task) in started { task.cancel() } }

  public func makeAsyncIterator() -> Lookahead { self }

  public func next() async throws -> (Item, Value)? {
    defer { window = Swift.min(limit, 2 * window) }
    if started.isEmpty, window == 1 || waiting.count <= 1 {
      guard let item = waiting.popFirst() else { return nil }
      return (item, try await load(item))
    }
    fillWindow()
    let (item, task) = started.removeFirst()
    let value = try await withTaskCancellationHandler {
      try await task.value
    } onCancel: {
      task.cancel()
    }
    return (item, value)
  }

  private func fillWindow() {
    while started.count < window, let item = waiting.popFirst() {
      started.append((item, Task { [load] in try await load(item) }))
    }
  }
}

extension Sequence where Element: Sendable {
  /// Returns the elements with their values, of which up to `atOnce` are loaded or kept at a time.
  ///
  /// - Parameter mayEndEarly: begins with a single load, and doubles their number with each turn.
  public func loading<Value: Sendable>(
    atOnce: Int = 8, mayEndEarly: Bool = false,
    _ load: @escaping @Sendable (Element) async throws -> Value
  ) -> Lookahead<Element, Value> {
    precondition(atOnce >= 1, "\(atOnce) loads at once")
    return Lookahead(Array(self), first: mayEndEarly ? 1 : atOnce, limit: atOnce, load: load)
  }
}
