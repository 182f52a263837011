/// Decodes a secret file into bytes, because the memory of a `String` cannot be zeroed.
public enum SecretText {
  /// Returns a file's text in UTF-8, without its byte order mark. The caller erases the result.
  ///
  /// The file is UTF-16 if its mark says so, as in files that PowerShell writes. Other bytes stay.
  public static func utf8(of file: [UInt8]) -> [UInt8] {
    guard let high = [[0xFE, 0xFF], [0xFF, 0xFE]].firstIndex(of: file.prefix(2)) else {
      return file.trimmingPrefix([0xEF, 0xBB, 0xBF]).map { $0 }
    }
    let units = stride(from: 2, to: file.count - 1, by: 2).lazy.map {
      UInt16(file[$0 + high]) << 8 | UInt16(file[$0 + 1 - high])
    }
    var text: [UInt8] = []
    // A reallocation would leave a copy in memory.
    text.reserveCapacity(2 * file.count)
    _ = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: false) {
      text.append($0)
    }
    return text
  }
}
