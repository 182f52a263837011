import Base
import Messages
import SiteMessages

/// Remembers when uploads have begun. An upload with several calls, or with a repeated one, has one
/// command, and must not store what a person has removed since its first call.
final class UploadStarts: Sendable {
  private let starts = Locked<[CommandID: Timestamp]>([:])

  private static let capacity = 8192

  /// Returns when the upload of a stream has begun.
  ///
  /// - Parameter arrival: when the call has arrived.
  func start(of header: StoreHeader, arrivingAt arrival: Timestamp) -> Timestamp {
    let stated = min(arrival, Timestamp(nonzero: header.beganAtMilliseconds) ?? arrival)
    guard let command = CommandID(header.command) else { return stated }
    return starts.withLock { starts in
      if starts.count >= Self.capacity {
        let middle = starts.values.sorted()[Self.capacity / 2]
        starts = starts.filter { $0.value > middle }
      }
      let start = min(stated, starts[command] ?? stated)
      starts[command] = start
      return start
    }
  }
}
