import Base
import Glibc
import Processes
import RPC

/// Unpacks archives and compressed files in confined readers
/// (docs/design/site.md#the-confined-reader). Copies of a value share their readers.
public struct Unpacker: Sendable {
  /// One file of an unpacked archive: its path, and its content or why it cannot be unpacked.
  public struct Entry: Sendable {
    /// The file's path in the archive, which is never empty. For a single compressed file it is the
    /// name without the ending of the compression.
    public let path: String
    /// Whether the entry's folder or one above it has a DICOMDIR, as on a patient's CD.
    public let isOnMedium: Bool
    public let content: Result<BulkReader, RPCError>
  }

  /// The limits for one archive, with the compressed files in it.
  struct Limits {
    /// The size to which any archive may unpack, because masks are almost empty.
    var freeBytes = 256 << 20
    /// The further unpacked bytes that each byte of the archive allows.
    var ratio = 100
    var totalBytes = 64 << 30
    var entries = 200_000
    /// The total size of the paths of all entries, which stay in memory.
    var pathBytes = 32 << 20
    /// The processor time of a small archive. A larger one gets a second more for each 256 KiB.
    var seconds = 30.0
  }

  var limits = Limits()
  package var program = ReaderPool.installedProgram
  private let spoolFolder: String
  private let memoryBytes: Int
  private let gate = AdmissionGate(
    name: "archives being unpacked", places: 4, bytes: 1, queueLimit: 256)
  /// Readers that can be used again. This saves a process for each file of a folder of gzip files.
  private let idle = Locked<[ReaderPool.Reader]>([])

  /// Creates an unpacker that keeps large contents encrypted in `spoolFolder`.
  ///
  /// - Parameter wholeFileBytes: the size above which an archive or its unpacked content goes to
  ///   that folder instead of staying in memory. A value above 4 MiB counts as 4 MiB.
  public init(spoolFolder: String, wholeFileBytes: Int) {
    self.spoolFolder = spoolFolder
    memoryBytes = min(wholeFileBytes, 4 << 20)
  }

  /// Unpacks a whole archive, and only then calls `each` for one file after the other. So an
  /// archive that is cut off (`UnreadableArchive`) or expands too much (`ArchiveTooLarge`) yields
  /// no entry. An archive may expand to 256 MiB plus 100 times its size, and at most to 64 GiB.
  ///
  /// - Parameters:
  ///   - name: the archive's file name. The entry of a single compressed file is named after it.
  ///   - start: the first bytes of the archive, which were read already.
  ///   - rest: the other bytes of the archive. Some may be left unread after an error.
  ///   - each: a function that gets each file. It may leave the content unread.
  public func unpack(
    name: String, start: [UInt8], rest: BulkReader, each: (Entry) async throws -> Void
  ) async throws {
    let outcome = try await extract(receive(start, rest), named: name)
    for file in outcome.files {
      try Task.checkCancellation()
      try await each(
        Entry(
          path: file.path, isOnMedium: file.isOnMedium,
          content: file.range.map(outcome.contents.reader)))
    }
  }

  private func receive(_ start: [UInt8], _ rest: BulkReader) async throws -> Scratch {
    guard rest.remaining <= limits.totalBytes - start.count else {
      throw RPCError(.archiveTooLarge, "the archive has more than \(limits.totalBytes >> 20) MiB")
    }
    let archive = Scratch(folder: spoolFolder, memoryBytes: memoryBytes)
    try await blocking { try archive.append(start) }
    while rest.remaining > 0 {
      let piece = try await rest.next(1 << 20)
      try await blocking { try archive.append(piece) }
    }
    return archive
  }

  private func extract(_ archive: Scratch, named name: String) async throws
    -> Extraction.Outcome
  {
    let place = try await gate.enter()
    defer { place.leave() }
    var used = idle.withLock { $0.popLast() }
    while true {
      let reader = used ?? ReaderPool.Reader(.files)
      do {
        let result = try await reader.queue.host {
          let process =
            try reader.process
            ?? ReaderProcess(program: program, stallSeconds: ReaderPool.Limits().stalled)
          reader.process = process
          return try Extraction(of: archive, by: process, limits: limits).run(name: name)
        }
        // A reader that an archive has taken over could falsify the files of the next one.
        if result.usedOnlyZlib, reader.process?.files ?? .max < ReaderPool.filesPerReader {
          idle.withLock { $0.append(reader) }
        }
        return result
      } catch is ReaderSocket.Failure where used != nil {
        // The reader may have died while it was idle.
        used = nil
      } catch {
        throw Self.explained(error, end: await reader.queue.run { reader.process?.stop() })
      }
    }
  }

  private static func explained(_ error: any Error, end: ChildProcess.End?) -> any Error {
    switch error {
    case ReaderProcess.Fault.tooSlow:
      RPCError(.archiveTooLarge, "unpacking needs too much time")
    case ReaderProcess.Fault.stalled,
      ReaderSocket.Failure.closed where end == nil || end == .signalled(SIGKILL):
      RPCError(
        .readerLost,
        "the reader was lost while it unpacked; check the memory and the load of the daemon's "
          + "machine, and try again")
    case is ReaderSocket.Failure: RPCError(.unreadableArchive, "the archive crashes its reader")
    default: error
    }
  }
}
