internal import CZlib

/// Compresses and expands raw deflate streams (RFC 1951), and expands gzip files (RFC 1952).
package enum Deflate {
  static let maximumBytes = 128 << 20

  package static func compress(_ bytes: [UInt8]) -> [UInt8] {
    let result = run(bytes[...], limit: .max, sfm_deflate_start, deflateEnd) {
      deflate($0, Z_FINISH)
    }
    precondition(result.failure == nil, "zlib cannot compress \(bytes.count) bytes")
    return result.bytes
  }

  /// Expands a raw deflate stream. If the stream is damaged or expands to more than `limit` bytes,
  /// the result has the error and the bytes up to that point.
  package static func expand(_ bytes: ArraySlice<UInt8>, limit: Int) -> Result {
    run(bytes, limit: limit, sfm_inflate_start, inflateEnd) { inflate($0, Z_NO_FLUSH) }
  }

  /// Expands a gzip file, or several that are concatenated. If the input is damaged or expands to
  /// more than `limit` bytes, the result has the error and the bytes up to that point.
  package static func gunzip(_ bytes: ArraySlice<UInt8>, limit: Int) -> Result {
    run(bytes, limit: limit, sfm_gunzip_start, inflateEnd) { stream in
      let status = inflate(stream, Z_NO_FLUSH)
      guard status == Z_STREAM_END, let rest = stream?.pointee, rest.avail_in > 0,
        rest.next_in.pointee == 0x1F
      else { return status }
      return inflateReset(stream)
    }
  }

  /// Returns the CRC-32 that gzip and PNG use.
  package static func checksum(of bytes: [UInt8]) -> Int { Int(crc32_z(0, bytes, bytes.count)) }

  package typealias Result = (bytes: [UInt8], failure: DicomError?)
  private typealias Call = (UnsafeMutablePointer<z_stream>?) -> Int32

  private static func run(
    _ input: ArraySlice<UInt8>, limit: Int, _ start: Call, _ end: Call, step: Call
  ) -> Result {
    // zlib keeps the address of the stream.
    let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    let chunk = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: 1 << 15)
    stream.initialize(to: z_stream())
    defer {
      _ = end(stream)
      stream.deallocate()
      chunk.deallocate()
    }
    guard start(stream) == Z_OK else { return ([], .tooLarge) }
    return input.withUnsafeBufferPointer { input -> Result in
      stream.pointee.next_in = input.baseAddress
      stream.pointee.avail_in = UInt32(clamping: input.count)
      var output: [UInt8] = []
      while true {
        stream.pointee.next_out = chunk.baseAddress
        stream.pointee.avail_out = UInt32(chunk.count)
        let status = step(stream)
        let made = chunk.count - Int(stream.pointee.avail_out)
        let room = limit - output.count
        output += UnsafeBufferPointer(rebasing: chunk[..<min(made, room)])
        if made > room { return (output, .tooLarge) }
        switch status {
        case Z_OK: continue
        case Z_STREAM_END: return (output, nil)
        case Z_BUF_ERROR: return (output, .truncated)
        default: return (output, .malformed(offset: Int(stream.pointee.total_in)))
        }
      }
    }
  }
}
