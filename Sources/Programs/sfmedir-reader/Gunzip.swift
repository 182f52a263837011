import CZlib
import PictureReading

/// Decompresses all parts of a gzip file, and returns whether they are intact. libarchive would not
/// verify their checksums.
func gunzip(_ channel: UnpackChannel, start: [UInt8]) throws -> Bool {
  // zlib keeps the address of the stream.
  let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
  defer { stream.deallocate() }
  stream.initialize(to: z_stream())
  guard sfm_gunzip_start(stream) == Z_OK else { return false }
  defer { inflateEnd(stream) }
  var output = [UInt8](repeating: 0, count: UnpackChannel.pieceBytes)
  var input = start[...]
  var offset = start.count
  var code = Z_OK
  while true {
    if input.isEmpty {
      input = try channel.read(at: UInt64(offset))[...]
      offset += input.count
      if input.isEmpty { return code == Z_STREAM_END }
    }
    if code == Z_STREAM_END {
      // Some programs fill their last block with zeros.
      input = input.drop { $0 == 0 }
      if input.isEmpty { continue }
      inflateReset(stream)
    }
    code = input.withUnsafeBufferPointer { input in
      output.withUnsafeMutableBufferPointer { output in
        stream.pointee.next_in = input.baseAddress
        stream.pointee.avail_in = UInt32(input.count)
        stream.pointee.next_out = output.baseAddress
        stream.pointee.avail_out = UInt32(output.count)
        return inflate(stream, Z_NO_FLUSH)
      }
    }
    guard code == Z_OK || code == Z_STREAM_END else { return false }
    input = input.suffix(Int(stream.pointee.avail_in))
    try channel.write(output.dropLast(Int(stream.pointee.avail_out)))
  }
}
