import Base
import Dicom
import DicomNetwork

/// An association with a PACS for C-FIND and C-MOVE, which opens when it is needed. One task uses
/// it.
final class PACSLink {
  /// The PACS does not accept an association. All other requests would fail too.
  struct Unreachable: Error, CustomStringConvertible {
    let cause: any Error
    var description: String { "\(cause)" }
  }

  let remote: RemotePACS
  /// The hours outside which requests wait, or nil if they never do.
  private let hours: DailyHours?
  private var association: Association?

  private static let syntaxes = [Syntax(SOPClass.find), Syntax(SOPClass.move)]

  private init(_ remote: RemotePACS, hours: DailyHours?) {
    self.remote = remote
    self.hours = hours
  }

  static func with<Value>(
    _ remote: RemotePACS, hours: DailyHours?, _ body: (PACSLink) async throws -> Value
  ) async throws -> Value {
    let link = PACSLink(remote, hours: hours)
    defer { link.association?.abort() }
    let value = try await body(link)
    await link.close()
    return value
  }

  /// Releases the association. A PACS would abort an idle one, and may allow only a few.
  func close() async { await association.take()?.releasing { _ in } }

  /// Makes one request. Any error but a status ends the association.
  func request<Value>(_ body: (Association) async throws -> Value) async throws -> Value {
    while hours?.containsNow == false {
      await close()
      try await Runtime.clock.sleep(for: .seconds(20))
    }
    try Task.checkCancellation()
    let peer = try await open()
    do { return try await body(peer) } catch {
      if case AssociationError.status = error { throw error }
      association.take()?.abort()
      throw error
    }
  }

  private func open() async throws -> Association {
    // Between two requests, a PACS sends nothing but the end of the association.
    if await association?.hasInput == true { association.take()?.abort() }
    if let association { return association }
    do {
      let opened = try await remote.context.open(remote.peer, proposing: Self.syntaxes)
      association = opened
      return opened
    } catch {
      throw Unreachable(cause: error)
    }
  }

  /// Sends a C-FIND. Returns the status with which the PACS has given up, or nil after success.
  func find(_ keys: DataSet, match: (DataSet) throws -> Void) async throws -> Status? {
    do {
      try await request {
        _ = try await $0.call(Command(.find, Syntax(SOPClass.find)), keys, match: match)
      }
      return nil
    } catch AssociationError.status(let status) { return status }
  }
}

extension DailyHours {
  var containsNow: Bool { contains(Self.localTime(Runtime.clock.wallMilliseconds())) }
}

extension Association {
  /// The time limit of a C-MOVE. A PACS may read from slow storage, and need not report its
  /// progress.
  private static let moveTimeout = Duration.seconds(600)

  /// Sends a C-MOVE for the instances; for the series if there are none; or for the studies if
  /// `series` is nil too. Calls `pending` for each response before the last one.
  func move(
    _ instances: [String], studies: [String], series: String?, to title: String, id: Int = 1,
    pending: () throws -> Void = {}
  ) async throws {
    var keys = DataSet([
      .level: series == nil ? "STUDY" : instances.isEmpty ? "SERIES" : "IMAGE",
      .studyUID: studies.joined(separator: "\\"),
    ])
    if let series { keys.set(.seriesUID, series) }
    if !instances.isEmpty { keys.set(.instanceUID, instances.joined(separator: "\\")) }
    let request = Command(.move, Syntax(SOPClass.move), id: id, [.moveDestination: title])
    try await call(request, keys, within: Self.moveTimeout) { _ in try pending() }
  }
}

extension DicomTag {
  static let level = DicomTag(0x0008, 0x0052, .cs)
  static let studyInstances = DicomTag(0x0020, 0x1208, .is)
}

extension DataSet {
  func with(_ tag: DicomTag, _ text: String) -> DataSet {
    var copy = self
    copy.set(tag, text)
    if !text.allSatisfy(\.isASCII) { copy.set(.characterSet, "ISO_IR 192") }
    return copy
  }
}
