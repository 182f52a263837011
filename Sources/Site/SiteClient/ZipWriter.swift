import Base
import CArchive
import Glibc
import RPC

/// A ZIP file whose bytes are passed on while it is written.
package struct ZipStream {
  private let writer: ZipWriter
  private let send: ([UInt8]) async throws -> Void
  /// Throws if the export must stop. Call it before each request for a file or a frame.
  package let proceed: () throws -> Void

  package init(
    proceed: @escaping () throws -> Void = {}, send: @escaping ([UInt8]) async throws -> Void
  ) throws {
    writer = try ZipWriter()
    self.proceed = proceed
    self.send = send
  }

  /// Begins a file, whose bytes ``append(_:)`` must get next.
  ///
  /// - Parameter path: must be ASCII.
  package func begin(_ path: String, sizeBytes: UInt64) async throws {
    try await send(writer.begin(path, sizeBytes: sizeBytes))
  }

  package func append(_ bytes: [UInt8]) async throws { try await send(writer.append(bytes)) }

  /// Adds a whole file.
  package func add(_ bytes: [UInt8], named path: String) async throws {
    try await begin(path, sizeBytes: UInt64(bytes.count))
    for start in stride(from: 0, to: bytes.count, by: 1 << 20) {
      try await append(Array(bytes[start...].prefix(1 << 20)))
    }
  }

  package func finish() async throws { try await send(writer.finish()) }
}

/// Encodes a ZIP file, with libarchive. It does not compress, because most files are
/// compressed already.
private final class ZipWriter {
  private let archive = archive_write_new()
  /// The bytes that no call has returned yet.
  private var output: [UInt8] = []

  init() throws {
    try check(archive_write_set_format_zip(archive))
    try check(archive_write_zip_set_compression_store(archive))
    try check(archive_write_set_bytes_per_block(archive, 0))
    try check(
      archive_write_open(
        archive, Unmanaged.passUnretained(self).toOpaque(), nil,
        { _, writer, bytes, count in
          Unmanaged<ZipWriter>.fromOpaque(writer!).takeUnretainedValue().output +=
            UnsafeRawBufferPointer(start: bytes, count: count)
          return count
        }, nil))
  }

  deinit {
    // Mark the archive as failed. Otherwise freeing it would write the end of the file.
    archive_write_fail(archive)
    archive_write_free(archive)
  }

  /// Begins a file. This method and the next two return the next bytes of the ZIP file.
  func begin(_ path: String, sizeBytes: UInt64) throws -> [UInt8] {
    let entry = archive_entry_new()
    defer { archive_entry_free(entry) }
    archive_entry_set_pathname(entry, path)
    archive_entry_set_size(entry, Int64(clamping: sizeBytes))
    archive_entry_set_mode(entry, S_IFREG | 0o644)
    archive_entry_set_mtime(entry, Int(Runtime.clock.wallMilliseconds() / 1000), 0)
    try check(archive_write_header(archive, entry))
    return taken()
  }

  func append(_ bytes: [UInt8]) throws -> [UInt8] {
    try check(
      archive_write_data(archive, bytes, bytes.count) == bytes.count ? ARCHIVE_OK : ARCHIVE_FATAL)
    return taken()
  }

  func finish() throws -> [UInt8] {
    try check(archive_write_close(archive))
    return taken()
  }

  private func taken() -> [UInt8] {
    defer { output = [] }
    return output
  }

  private func check(_ code: Int32) throws {
    guard code != ARCHIVE_OK else { return }
    let text = archive_error_string(archive).map { String(cString: $0) } ?? "\(code)"
    throw RPCError(.internalError, "the ZIP file cannot be written: \(text)")
  }
}
