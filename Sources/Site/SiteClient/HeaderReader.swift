import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// Reads the DICOM attributes of many stored files from the user's daemon, without their pixels. It
/// skips files that no longer exist, and those of patients who have objected to their use.
package struct HeaderReader: Sendable {
  private let library: Library
  private let wholeSeries: Bool
  private var ids: ArraySlice<FileID>
  private var call: ClientCall<GetHeadersRequest, GetFileHeader>?
  private var next: GetFileHeader?
  /// The ids from the first one of the present call on.
  private var asked: ArraySlice<FileID> = []

  private static let idsPerCall = 1000
  /// The most unreadable files that are skipped. More are an outage, which must not look like an
  /// answer.
  private static let maximumUnreadable = 20

  package var isEmpty: Bool { next == nil }

  /// Requests the attributes of the files with these ids, and waits for the first file.
  ///
  /// - Parameter wholeSeries: whether each id stands for all files of its series.
  package init(of ids: [FileID], wholeSeries: Bool = false, _ library: Library) async throws {
    self.library = library
    self.wholeSeries = wholeSeries
    self.ids = ids[...]
    try await advance()
  }

  /// Calls `take` once with the id and the parsed attributes of each file. If a call breaks off, as
  /// it does when `take` waits long, it is made again.
  package func read(_ take: (_ id: FileID, DicomObject) async throws -> Void) async throws {
    var rest = self
    defer { rest.call?.cancel() }
    var taken: Set<[UInt8]> = []
    var takenBefore = 0
    var isTaking = false
    while true {
      do {
        return try await rest.read(besides: &taken) { id, object in
          isTaking = true
          try await take(id, object)
          isTaking = false
        }
      } catch let error as RPCError {
        guard error.isInterruption, !isTaking, taken.count > takenBefore else { throw error }
        takenBefore = taken.count
        rest.call.take()?.cancel()
        rest.ids = rest.asked
        try await rest.advance()
      }
    }
  }

  private mutating func read(
    besides taken: inout Set<[UInt8]>, _ take: (_ id: FileID, DicomObject) async throws -> Void
  ) async throws {
    while let header = next, let call {
      // Parsed attributes and their JSON take far more memory than their bytes.
      let memory = try await library.memory.enter(
        sizeBytes: 16 * Int(min(header.fileBytes, 16 << 20)), for: library.site.person)
      defer { memory.leave() }
      let bytes = try await call.receiveBulk(
        count: header.fileBytes, maximum: FileMetadata.maximumHeaderBytes)
      if taken.insert(header.fileID).inserted, let object = try? DicomObject(prefix: bytes) {
        try await take(FileID(received: header.fileID), object)
      }
      try await advance()
    }
  }

  /// Reads all files that can be read, and returns the number of the others.
  static func readIntact(
    of ids: [FileID], _ library: Library, _ take: (_ id: FileID, DicomObject) -> Void
  ) async throws -> Int {
    var rest = ids[...]
    var unreadable = 0
    // After a failure, ask for single files until the one that fails is found.
    var isSearching = false
    while !rest.isEmpty {
      let asked = rest.prefix(isSearching ? 1 : rest.count)
      do {
        try await HeaderReader(of: Array(asked), library).read { id, object in
          take(id, object)
          if let at = rest.firstIndex(of: id) { rest = rest[(at + 1)...] }
        }
        rest = ids[asked.endIndex...]
      } catch  where RPCError(answering: error).concernsOneFile && unreadable < maximumUnreadable {
        isSearching = asked.count > 1
        if isSearching { continue }
        unreadable += 1
        rest = ids[asked.endIndex...]
      }
    }
    return unreadable
  }

  private mutating func advance() async throws {
    next = try await call?.receiveMessage()
    while next == nil, !ids.isEmpty {
      let request = GetHeadersRequest(
        fileIDs: ids.prefix(Self.idsPerCall).map(\.bytes), wholeSeries: wholeSeries)
      asked = ids
      ids = ids.dropFirst(Self.idsPerCall)
      (call, next) = try await library.site.stream(
        ImageUserMethods.getHeaders, request, seconds: 600
      ) {
        ($0, try await $0.receiveMessage())
      }
    }
  }
}
