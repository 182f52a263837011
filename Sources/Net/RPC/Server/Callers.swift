import Base

/// Counts what each identity uses over all its connections, so that one member cannot take what
/// others need.
final class Callers: Sendable {
  private struct Caller {
    var connections = 0
    let load: ServerLoad
  }

  private let callers = Locked<[Identity: Caller]>([:])
  private let whole: ServerLoad

  /// Creates an empty table of callers.
  ///
  /// - Parameter whole: the server's load, which counts all callers together.
  init(whole: ServerLoad) { self.whole = whole }

  /// Counts another connection of this caller and returns its load; nil if the limit is reached.
  func enter(_ identity: Identity, atMost limit: Int) -> ServerLoad? {
    callers.withLock { callers in
      var caller = callers[identity] ?? Caller(load: ServerLoad(partOf: whole))
      guard caller.connections < limit else { return nil }
      caller.connections += 1
      callers[identity] = caller
      return caller.load
    }
  }

  func leave(_ identity: Identity) {
    callers.withLock { callers in
      guard var caller = callers[identity] else { return }
      assert(caller.connections > 0, "\(identity) closes one of \(caller.connections) connections")
      caller.connections -= 1
      callers[identity] = caller
      // Handlers may outlive their connection, and what they hold still counts against their
      // caller.
      callers = callers.filter { $0.value.connections > 0 || !$0.value.load.isEmpty }
    }
  }
}
