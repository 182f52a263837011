import Base
import Dicom
import Messages
import RPC

/// Fetches files one after the other, many in each call. One task uses it at a time.
package final class FileStream: @unchecked Sendable {
  /// With `converts` it comes in Explicit VR Little Endian.
  package typealias File = (id: [UInt8], converts: Bool)

  private let site: SiteClient
  private var rest: ArraySlice<File>
  private var call: ClientCall<GetFileRequest, GetFileHeader>?
  private var buffer: ArraySlice<UInt8> = []
  /// The bytes of the present file that have not been read.
  package private(set) var leftBytes: UInt64 = 0

  package private(set) var storedSyntax: String?

  private static let filesPerCall = 500
  /// An even number, as DICOM's fragments need.
  private static let pieceBytes: UInt64 = 512 << 10

  package init(_ files: [File], from site: SiteClient) {
    self.site = site
    rest = files[...]
  }

  deinit { call?.cancel() }

  /// Goes to the start of the next file. After an error, the one after that is next.
  package func next() async throws {
    let wanted = rest
    guard let file = rest.popFirst() else { preconditionFailure("there is no further file") }
    var header = leftBytes == 0 ? try? await call?.receiveMessage() : nil
    if header == nil {
      call.take()?.cancel()
      let ids = wanted.prefix(Self.filesPerCall).prefix { $0.converts == file.converts }.map(\.id)
      let request = GetFileRequest(
        fileID: file.id, furtherIDs: Array(ids.dropFirst()), uncompressed: file.converts,
        recent: true)
      (call, header) = try await site.stream(ImageUserMethods.getFile, request, seconds: 3600) {
        ($0, try await $0.header())
      }
    }
    buffer = []
    storedSyntax = header?.metadata?.dicom?.transferSyntax
    leftBytes = header?.fileBytes ?? 0
  }

  /// Waits for the end of the last call. Otherwise the audit would record a cancelled one.
  package func finish() async {
    if rest.isEmpty, leftBytes == 0 { _ = try? await call?.receive() }
  }

  /// The next bytes, which stay unread. Fewer only at the end of the file.
  package func peek(_ count: Int) async throws -> [UInt8] {
    while buffer.count < min(UInt64(count), leftBytes) {
      guard case .bulk(let piece)? = try await call?.receive(),
        buffer.count + piece.count <= leftBytes
      else { throw RPCError(.dataLoss, "the file does not have its announced size") }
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

  /// Throws `DicomError.truncated` if the file ends before.
  @discardableResult package func read(_ count: Int) async throws -> [UInt8] {
    guard count <= leftBytes else { throw DicomError.truncated }
    let bytes = try await peek(count)
    buffer = buffer.dropFirst(count)
    leftBytes -= UInt64(count)
    return bytes
  }

  /// Passes on so many bytes in pieces, or else the rest of the file.
  package func copy(_ count: UInt64? = nil, to write: ([UInt8]) async throws -> Void) async throws {
    var left = count ?? leftBytes
    while left > 0 {
      let piece = try await read(Int(min(left, Self.pieceBytes)))
      left -= UInt64(piece.count)
      try await write(piece)
    }
  }

  /// The start of the file up to the value of its pixel data, which stays unread. Nil if the file
  /// is deflated, or has no pixel data within the limit.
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
