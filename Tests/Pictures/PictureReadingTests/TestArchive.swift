import CArchive
import Glibc
import Testing

/// Writes archives and compressed files with libarchive. Its ZIP files are streamed.
enum TestArchive {
  enum Entry {
    case file(String, [UInt8] = [1])
    case link(String, to: String)
    case hardLink(String, to: String)
  }

  static func compressed(_ bytes: [UInt8], with filter: String = "gzip") throws -> [UInt8] {
    try make("raw", [.file("file", bytes)], filter: filter)
  }

  static func make(
    _ format: String, _ entries: [Entry], filter: String? = nil, options: String = ""
  ) throws -> [UInt8] {
    let output = UnsafeMutableRawBufferPointer.allocate(byteCount: 8 << 20, alignment: 8)
    let used = UnsafeMutablePointer<Int>.allocate(capacity: 1)
    let archive = archive_write_new()
    defer {
      archive_write_free(archive)
      output.deallocate()
      used.deallocate()
    }
    let codes = [
      archive_write_set_format_by_name(archive, format),
      filter.map { archive_write_add_filter_by_name(archive, $0) } ?? ARCHIVE_OK,
      archive_write_set_options(archive, options), archive_write_set_passphrase(archive, "word"),
      archive_write_open_memory(archive, output.baseAddress, output.count, used),
    ]
    try #require(Set(codes) == [ARCHIVE_OK])
    for entry in entries { write(entry, to: archive) }
    try #require(archive_write_close(archive) == ARCHIVE_OK)
    return Array(output[..<used.pointee])
  }

  private static func write(_ entry: Entry, to archive: OpaquePointer?) {
    let header = archive_entry_new()
    defer { archive_entry_free(header) }
    archive_entry_set_mode(header, S_IFREG | 0o644)
    var content: [UInt8] = []
    switch entry {
    case .file(let path, let bytes):
      archive_entry_set_pathname(header, path)
      content = bytes
    case .link(let path, let target):
      archive_entry_set_pathname(header, path)
      archive_entry_set_mode(header, S_IFLNK | 0o777)
      archive_entry_set_symlink(header, target)
    case .hardLink(let path, let target):
      archive_entry_set_pathname(header, path)
      archive_entry_set_hardlink(header, target)
    }
    archive_entry_set_size(header, Int64(content.count))
    #expect(archive_write_header(archive, header) == ARCHIVE_OK)
    if !content.isEmpty { archive_write_data(archive, content, content.count) }
  }
}
