import Base
import Glibc

/// A buffer for reading a segment file from front to back.
///
/// Pages that the disk cannot read are filled with zeros, so that their checksums fail, and
/// `readError` has the error.
final class SegmentWindow {
  static let usualBytes = 1 << 20
  private static let pageBytes = 4096

  let sizeBytes: UInt64
  private let file: any ReadableFile
  private let buffer: UnsafeMutableRawBufferPointer
  private var start: UInt64 = 0
  private var filled = 0
  private(set) var readError: DiskError?
  /// An error of the bucket. It says nothing about the bytes, which read as zeros from then on.
  private(set) var outage: DiskError?

  /// Reads only the first `sizeBytes` of the file.
  init(file: any ReadableFile, sizeBytes: UInt64, capacityBytes: Int = usualBytes) {
    self.file = file
    self.sizeBytes = sizeBytes
    let wanted = min(UInt64(capacityBytes), max(sizeBytes, 1))
    buffer = .allocate(byteCount: Int(wanted), alignment: 16)
  }

  deinit { buffer.deallocate() }

  /// Returns up to `count` bytes from `offset`, but not more than the window holds or the file has.
  ///
  /// Valid until the next call.
  func bytes(at offset: UInt64, count: Int) -> UnsafeRawBufferPointer {
    guard offset < sizeBytes else { return UnsafeRawBufferPointer(start: nil, count: 0) }
    let wanted = Int(min(UInt64(min(count, buffer.count)), sizeBytes - offset))
    let isInside = offset >= start && offset + UInt64(wanted) <= start + UInt64(filled)
    if !isInside { fill(from: offset) }
    let skipped = Int(offset - start)
    assert(skipped + wanted <= filled, "\(wanted) bytes at \(skipped) in a window of \(filled)")
    return UnsafeRawBufferPointer(
      rebasing: buffer[skipped..<(skipped + min(wanted, filled - skipped))])
  }

  private func fill(from offset: UInt64) {
    start = offset
    let target = UnsafeMutableRawBufferPointer(
      rebasing: buffer[..<Int(min(UInt64(buffer.count), sizeBytes - offset))])
    filled = target.count
    do {
      // If the file has become shorter, the rest reads as zeros, which no checksum matches.
      zero(target, from: outage == nil ? try file.read(into: target, at: offset) : 0)
    } catch  where error.isRemote {
      outage = error
      zero(target, from: 0)
    } catch {
      fillByPages(target, from: offset)
    }
  }

  private func fillByPages(_ target: UnsafeMutableRawBufferPointer, from offset: UInt64) {
    var done = 0
    while done < target.count {
      let end = min(done + Self.pageBytes, target.count)
      let page = UnsafeMutableRawBufferPointer(rebasing: target[done..<end])
      do {
        let count = try file.read(into: page, at: offset + UInt64(done))
        zero(page, from: count)
      } catch {
        readError = error
        zero(page, from: 0)
      }
      done = end
    }
  }

  private func zero(_ target: UnsafeMutableRawBufferPointer, from position: Int) {
    if position < target.count {
      memset(target.baseAddress! + position, 0, target.count - position)
    }
  }
}
