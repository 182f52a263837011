import Base
import Messages
import RPC
import Terminal

extension Array {
  /// Splits the elements, in order, into batches that each fit into one request to the owner's
  /// daemon: at most 1,000 elements and 700,000 bytes. `sizeBytes` returns an element's encoded
  /// size; by default only the number of elements counts.
  package func calls(sizeBytes: (Element) -> Int = { _ in 0 }) -> [[Element]] {
    var parts: [[Element]] = []
    var room = 0
    for element in self {
      let size = sizeBytes(element)
      if parts.last?.count ?? .max >= RowLimits.targets || size > room {
        parts.append([])
        room = 700_000
      }
      parts[parts.count - 1].append(element)
      room -= size
    }
    return parts
  }
}

extension Remote {
  /// Calls a method of the owner's daemon that changes stored data, for example to label or remove
  /// files. Returns an outcome for each patient, study, series or file that the request names, and
  /// throws unless there are `count` outcomes.
  package func change<Request>(
    _ method: Method<Request, ChangeReply>, _ request: Request, count: Int
  ) async throws -> [TargetOutcome] {
    // A patient can have thousands of files.
    let outcomes = try await call(method, request, seconds: 600).outcomes
    guard outcomes.count == count else {
      throw RPCError(.internalError, "expected \(count) results, got \(outcomes.count)")
    }
    return outcomes
  }
}

extension Output {
  /// Prints the `sfmedir undo` line that takes back the changes of a command.
  package func printUndo(of command: CommandID) {
    print("to take this back: sfmedir undo \(command.bytes.shortID)")
  }
}
