import Base
import Dicom
import Messages
import RPC
import SiteMessages

/// Fetches files from the user's daemon one after the other, many in each call. One task uses it at
/// a time.
package final class FileStream: @unchecked Sendable {
  /// A file to fetch: its id, and whether it should be converted to Explicit VR Little Endian.
  package typealias File = (id: FileID, converts: Bool)

  private let site: Site
  private var rest: ArraySlice<File>
  private let maximumAgeMilliseconds: UInt64
  private var call: Site.FileCall?
  private var buffer: ArraySlice<UInt8> = []
  /// The number of unread bytes of the file that the stream is delivering now.
  package private(set) var leftBytes: UInt64 = 0

  package private(set) var storedSyntax: String?

  private static let filesPerCall = 500
  /// The size of a copied piece. It is even, as DICOM's fragments need.
  private static let pieceBytes: UInt64 = 1 << 20

  package init(_ files: [File], from site: Site, maximumAgeMilliseconds: UInt64 = 0) {
    self.site = site
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
    rest = files[...]
  }

  deinit { call?.cancel() }

  /// The event loop on which the files arrive. A task that runs there reads them without a change
  /// of threads, but must not block.
  package var executor: (any TaskExecutor)? { call?.executor }

  /// Moves on to the next of the requested files, whose bytes can then be read. If this throws,
  /// that file is skipped, and calling it again moves to the file after it. At least one file must
  /// be left.
  @discardableResult package func next() async throws -> GetFileHeader {
    let wanted = rest
    guard let file = rest.popFirst() else { preconditionFailure("there is no further file") }
    var header = leftBytes == 0 ? try? await call?.nextHeader() : nil
    if header?.fileID != file.id.bytes {
      call.take()?.cancel()
      let ids = wanted.prefix(Self.filesPerCall).prefix { $0.converts == file.converts }.map(
        \.id.bytes)
      let request = GetFileRequest(
        fileID: file.id.bytes, maximumAgeMilliseconds: maximumAgeMilliseconds,
        furtherIDs: Array(ids.dropFirst()), uncompressed: file.converts)
      (call, header) = try await site.file(request)
    }
    buffer = []
    storedSyntax = header?.metadata?.dicom?.transferSyntax
    leftBytes = header?.fileBytes ?? 0
    return header ?? GetFileHeader()
  }

  /// Waits until the user's daemon has ended the RPC that sent the files, provided that all of them
  /// were read. Without this wait, the audit journal would record that RPC as cancelled.
  package func finish() async {
    if rest.isEmpty, leftBytes == 0 { try? await call?.finish() }
  }

  /// Returns the next `count` bytes of the present file without consuming them. Returns fewer only
  /// at the end of the file.
  package func peek(_ count: Int) async throws -> [UInt8] {
    // A small rest arrives in one array, without a copy.
    if buffer.isEmpty, count > 0, leftBytes <= Self.pieceBytes, let call {
      buffer = try await call.rest(count: leftBytes)[...]
    }
    while buffer.count < min(UInt64(count), leftBytes) {
      guard let piece = try await call?.piece(of: leftBytes - UInt64(buffer.count)) else {
        throw RPCError(.dataLoss, "the file does not have its announced size")
      }
      if buffer.isEmpty {
        buffer = piece[...]
      } else {
        // A slice would keep the bytes that were read.
        if buffer.startIndex > 0 { buffer = Array(buffer)[...] }
        buffer += piece
      }
    }
    return Array(buffer.prefix(count))
  }

  /// Reads the next `count` bytes of the present file. Throws `DicomError.truncated` if it has
  /// fewer.
  @discardableResult package func read(_ count: Int) async throws -> [UInt8] {
    guard count <= leftBytes else { throw DicomError.truncated }
    let bytes = try await peek(count)
    buffer = buffer.dropFirst(count)
    leftBytes -= UInt64(count)
    return bytes
  }

  /// Passes the next `count` bytes of the present file to `write` in pieces, or the rest of the
  /// file if `count` is nil.
  package func copy(_ count: UInt64? = nil, to write: ([UInt8]) async throws -> Void) async throws {
    var left = count ?? leftBytes
    while left > 0 {
      let piece = try await read(Int(min(left, Self.pieceBytes)))
      left -= UInt64(piece.count)
      try await write(piece)
    }
  }

  /// Passes the present file to `write` in the pieces in which it arrives. None of it must have
  /// been read or peeked.
  package func copyWhole(to write: ([UInt8]) async throws -> Void) async throws {
    try await call?.copy(count: leftBytes, to: write)
    leftBytes = 0
  }

  /// Returns the start of the DICOM file up to the value of its pixel data, without consuming it.
  /// Returns nil if the file is deflated, or has no pixel data within `maximumBytes`.
  package func header(maximumBytes: Int) async throws -> [UInt8]? {
    var count = 64 << 10
    while true {
      let start = try await peek(count)
      if let end = DicomObject.headerBytes(of: start) { return Array(start[..<end]) }
      if start.count < count || count >= maximumBytes { return nil }
      count = min(4 * count, maximumBytes)
    }
  }
}
