import CArchive
import Glibc
import Messages
import PictureReading

/// Does one job of unpacking with libarchive.
final class ArchiveReader {
  private let channel: UnpackChannel
  private let archive = archive_read_new()
  /// The current piece of input. libarchive uses these bytes until it asks for the next ones.
  private let input = UnsafeMutableRawBufferPointer.allocate(
    byteCount: UnpackChannel.pieceBytes, alignment: 16)
  private var hasDamagedEntry = false
  private var position: Int64 = 0
  private var output = [UInt8](repeating: 0, count: UnpackChannel.pieceBytes)

  /// Unpacks or decompresses the input of a job, and returns whether it was read to its proper end.
  ///
  /// libarchive converts paths to the character set of `locale`.
  static func unpack(_ channel: UnpackChannel, locale: locale_t?) throws -> Bool {
    let former = uselocale(locale)
    defer { uselocale(former) }
    guard channel.job.decompresses else { return try ArchiveReader(channel).extract() }
    let start = try channel.read(at: 0)
    if start.starts(with: [0x1F, 0x8B]) { return try gunzip(channel, start: start) }
    return try ArchiveReader(channel).decompress()
  }

  private init(_ channel: UnpackChannel) { self.channel = channel }

  deinit {
    archive_read_free(archive)
    input.deallocate()
  }

  private var format: Int32 { archive_format(archive) & ARCHIVE_FORMAT_BASE_MASK }

  private func decompress() throws -> Bool {
    // A filter that would run an external program returns a warning here.
    let codes = [
      archive_read_support_filter_bzip2(archive), archive_read_support_filter_xz(archive),
      archive_read_support_filter_zstd(archive), archive_read_support_format_raw(archive),
    ]
    var entry: OpaquePointer?
    return try open(after: codes) && archive_read_next_header(archive, &entry) == ARCHIVE_OK
      && copyContent() != nil && archive_filter_bytes(archive, -1) == channel.job.inputBytes
  }

  private func extract() throws -> Bool {
    let codes = [
      // Only the directory at the end of a ZIP file shows that no entry is missing.
      archive_read_support_format_zip_seekable(archive), archive_read_support_format_tar(archive),
      archive_read_support_format_iso9660(archive), archive_read_support_format_7zip(archive),
      archive_read_set_options(archive, "tar:read_concatenated_archives"),
    ]
    guard open(after: codes) else { return false }
    while true {
      var entry: OpaquePointer?
      switch archive_read_next_header(archive, &entry) {
      case ARCHIVE_OK: try copy(entry)
      case ARCHIVE_WARN:
        // For ZIP and tar, warnings are about names. For a disc, they mean that content is skipped.
        guard format != ARCHIVE_FORMAT_ISO9660 else { return false }
        try copy(entry)
      case ARCHIVE_EOF: return hasProperEnd
      default: return false
      }
    }
  }

  private var hasProperEnd: Bool {
    switch format {
    case ARCHIVE_FORMAT_TAR:
      // libarchive accepts mere zeros, and a tar file that is cut off between two entries.
      archive_file_count(archive) > 0
        && archive_filter_bytes(archive, 0) > archive_read_header_position(archive)
    // A disc has no checksums, so damage means that its end is missing.
    case ARCHIVE_FORMAT_ISO9660: !hasDamagedEntry
    default: true
    }
  }

  private func copy(_ entry: OpaquePointer?) throws {
    let path = Self.bytes(archive_entry_pathname(entry)) ?? Array("unnamed".utf8)
    let type = archive_entry_filetype(entry)
    if let target = Self.bytes(archive_entry_hardlink(entry)) {
      try channel.endEntry(.hardLink, path: path, linkTarget: target)
    } else if type == S_IFLNK {
      let target = Self.bytes(archive_entry_symlink(entry)) ?? Array("/".utf8)
      try channel.endEntry(.symbolicLink, path: path, linkTarget: target)
    } else if type == S_IFDIR || type != S_IFREG && archive_entry_size(entry) == 0 {
      // An entry with content counts as a file: `zip` marks its standard input as a pipe.
      return
    } else if archive_entry_is_encrypted(entry) != 0 {
      try channel.endEntry(.encryptedFile, path: path)
    } else {
      let size = archive_entry_size_is_set(entry) != 0 ? archive_entry_size(entry) : 0
      let isIntact = try copyContent().map { $0 >= size } ?? false
      if !isIntact { hasDamagedEntry = true }
      try channel.endEntry(isIntact ? .intactFile : .damagedFile, path: path)
    }
  }

  /// Copies the current entry to the channel, and returns its number of bytes. Returns nil if the
  /// bytes or their checksum are wrong.
  private func copyContent() throws -> Int? {
    var total = 0
    while true {
      let count = archive_read_data(archive, &output, UnpackChannel.pieceBytes)
      guard count > 0 else { return count == 0 ? total : nil }
      try channel.write(output[..<count])
      total += count
    }
  }

  private func open(after codes: [Int32]) -> Bool {
    archive_read_set_callback_data(archive, Unmanaged.passUnretained(self).toOpaque())
    archive_read_set_read_callback(archive) { _, context, bytes in
      let reader = Unmanaged<ArchiveReader>.fromOpaque(context!).takeUnretainedValue()
      bytes?.pointee = UnsafeRawPointer(reader.input.baseAddress)
      return reader.fillInput()
    }
    archive_read_set_seek_callback(archive) { _, context, offset, whence in
      Unmanaged<ArchiveReader>.fromOpaque(context!).takeUnretainedValue().seek(offset, whence)
    }
    return codes.allSatisfy { $0 == ARCHIVE_OK } && archive_read_open1(archive) == ARCHIVE_OK
  }

  private func fillInput() -> Int {
    guard let bytes = try? channel.read(at: UInt64(position)) else { return -1 }
    bytes.withUnsafeBytes { input.copyMemory(from: $0) }
    position += Int64(bytes.count)
    return bytes.count
  }

  private func seek(_ offset: Int64, _ whence: Int32) -> Int64 {
    let size = Int64(channel.job.inputBytes)
    let origin = whence == SEEK_SET ? 0 : whence == SEEK_CUR ? position : size
    guard (-origin...size - origin).contains(offset) else { return Int64(ARCHIVE_FATAL) }
    position = origin + offset
    return position
  }

  private static func bytes(_ text: UnsafePointer<CChar>?) -> [UInt8]? {
    text.map { Array(UnsafeRawBufferPointer(start: $0, count: strnlen($0, 4096))) }
  }
}
