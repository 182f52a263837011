import Glibc

/// Writes all bytes to a pipe, a socket or a terminal, repeating short writes.
///
/// - Parameter path: the name of the destination, which is used only in the error.
package func writeAll(_ bytes: [UInt8], to descriptor: Int32, path: String) throws(DiskError) {
  var offset = 0
  while offset < bytes.count {
    let written = bytes.withUnsafeBytes {
      write(descriptor, $0.baseAddress! + offset, bytes.count - offset)
    }
    if written < 0 {
      if errno == EINTR { continue }
      if errno == EAGAIN {
        var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        poll(&waiting, 1, -1)
        continue
      }
      throw DiskError(.write, path)
    }
    offset += written
  }
}
