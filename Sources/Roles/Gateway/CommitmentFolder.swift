import Base
import Dicom

/// A folder with a file for each open request for storage commitment. All methods block on the
/// disk.
struct CommitmentFolder: Sendable {
  /// The parts of a request's file name.
  struct Entry: Hashable {
    /// The time of the request.
    var arrival = Runtime.clock.wallTime()
    let title: String
    var salt = Runtime.entropy.bytes(8).hex

    var age: Duration { Runtime.clock.wallTime().duration(since: arrival) }
    fileprivate var name: String { "\(arrival)_\(Array(title.utf8).hex)_\(salt)_request" }
  }

  private let folder: String
  private let disk: any Disk

  private static let syntax = TransferSyntax.explicitLittleEndian

  init(_ folder: String, disk: any Disk) throws {
    try disk.createDirectories(folder)
    try disk.synchronizeDirectory(folder.parentFolder)
    self.folder = folder
    self.disk = disk
  }

  /// Writes a request, and returns when it is durable.
  func add(_ request: DataSet, as entry: Entry) throws {
    try disk.write(request.encoded(transferSyntax: Self.syntax), to: "\(folder)/\(entry.name)")
  }

  func remove(_ entry: Entry) throws { try disk.removeDurably("\(folder)/\(entry.name)") }

  /// Returns the open requests, and deletes what a crash has left. A damaged request is returned as
  /// an empty one.
  func recover() throws -> [(Entry, DataSet)] {
    try disk.listDirectory(folder).sorted().compactMap { name in
      let parts = name.split(separator: "_").map(String.init)
      guard parts.count == 4, parts[3] == "request", let arrival = UInt64(parts[0]),
        let title = [UInt8](hex: parts[1])
      else {
        try? disk.remove("\(folder)/\(name)")
        return nil
      }
      let request = try? DataSet(
        disk.read("\(folder)/\(name)", maximumBytes: 2 * Commitments.maximumRequestBytes)[...],
        transferSyntax: Self.syntax)
      return (
        Entry(
          arrival: Timestamp(milliseconds: arrival), title: String(decoding: title, as: UTF8.self),
          salt: parts[2]),
        request ?? DataSet()
      )
    }
  }
}
