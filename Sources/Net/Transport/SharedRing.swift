import Base
import CSystem
import Glibc

/// One end of a connection within a machine, as the kernel knows it.
package struct LocalPlace: Equatable, Sendable {
  /// The address and port of the client's socket.
  package var client: String
  package var network: UInt64
  package var bootNanoseconds: Int64

  package init(client: String, network: UInt64, bootNanoseconds: Int64) {
    self.client = client
    self.network = network
    self.bootNanoseconds = bootNanoseconds
  }

  /// Whether both ends have one kernel and one network namespace, and no proxy is between them.
  package func isOtherEnd(of other: LocalPlace) -> Bool {
    client == other.client && network == other.network
      && (bootNanoseconds &- other.bootNanoseconds).magnitude < 100_000
  }
}

/// A socket at which the writer of a ``SharedRing`` gets its memory from the reader.
///
/// Any process can send descriptors to it, and closing those can block for long.
package final class Mailbox {
  /// The random name, which all processes of the machine can see.
  package let name = Runtime.entropy.bytes(Int(SFM_MAILBOX_NAME_BYTES))
  /// The secret by which the reader proves that it has sent the memory.
  package let token = Runtime.entropy.bytes(Int(SFM_MAILBOX_TOKEN_BYTES))
  private let descriptor: Int32

  package init?() {
    descriptor = sfm_mailbox_open(name)
    if descriptor < 0 { return nil }
  }

  deinit {
    if descriptor >= 0 { BlockingQueue().submit { [descriptor] in sfm_close(descriptor) } }
  }

  /// Returns the writer's side of the ring that has arrived, or nil if none has. It may block.
  package func ring() -> SharedRing? {
    sfm_memory_receive(descriptor, token, SharedRing.mappedBytes).map(SharedRing.init)
  }
}

/// Memory through which one process passes pieces of bytes to another one, in order
/// (docs/design/rpc.md#shared-memory). Each side confines it to one thread, and trusts nothing
/// that the other side writes.
package final class SharedRing {
  package static let capacityBytes = 4 << 20
  /// The size of the part before the pieces, which has the number of pieces that were read. It is a
  /// whole page on all processors.
  private static let headerBytes = 64 << 10
  fileprivate static let mappedBytes = headerBytes + capacityBytes

  private let memory: UnsafeMutableRawPointer
  /// The number of pieces that are known to be read.
  private(set) var readCount: UInt64 = 0
  /// For the writer: the places of the other pieces, the oldest first.
  private var unread: [Range<Int>] = []

  fileprivate init(_ memory: UnsafeMutableRawPointer) { self.memory = memory }

  /// Creates the reader's side, and sends the memory to the writer's mailbox.
  package convenience init?(sendingTo name: [UInt8], token: [UInt8]) {
    guard name.count == SFM_MAILBOX_NAME_BYTES, token.count == SFM_MAILBOX_TOKEN_BYTES,
      let memory = sfm_memory_send(name, token, Self.mappedBytes)
    else { return nil }
    self.init(memory)
  }

  deinit { munmap(memory, Self.mappedBytes) }

  private var pieces: UnsafeMutableRawPointer { memory + Self.headerBytes }

  // MARK: The writer

  /// Copies a piece into the ring, and returns its offset. Returns nil if there is no room.
  package func write(_ piece: UnsafeRawBufferPointer) -> Int? {
    forgetRead()
    guard let source = piece.baseAddress, let start = room(for: piece.count) else { return nil }
    (pieces + start).copyMemory(from: source, byteCount: piece.count)
    unread.append(start..<start + piece.count)
    return start
  }

  /// Prefers the start of the ring, whose pages exist and are in the processor's cache.
  private func room(for count: Int) -> Int? {
    guard let first = unread.first, let last = unread.last else {
      return count <= Self.capacityBytes ? 0 : nil
    }
    let hasWrapped = last.lowerBound < first.lowerBound
    if !hasWrapped, count <= first.lowerBound { return 0 }
    let end = hasWrapped ? first.lowerBound : Self.capacityBytes
    return last.upperBound + count <= end ? last.upperBound : nil
  }

  private func forgetRead() {
    let count = min(sfm_counter_load(memory) &- readCount, UInt64(unread.count))
    unread.removeFirst(Int(count))
    readCount += count
  }

  /// Frees and clears the memory if all pieces were read. Returns whether they were.
  package func discard() -> Bool {
    forgetRead()
    if unread.isEmpty { sfm_memory_discard(pieces, Self.capacityBytes) }
    return unread.isEmpty
  }

  // MARK: The reader

  /// Returns the bytes of the next piece, or nil if they are not within the ring. Copy them before
  /// you use them, and then call ``finishPiece()``.
  package func piece(at offset: Int, count: Int) -> UnsafeRawBufferPointer? {
    guard offset >= 0, count > 0, offset <= Self.capacityBytes - count else { return nil }
    return UnsafeRawBufferPointer(start: pieces + offset, count: count)
  }

  package func finishPiece() {
    readCount += 1
    sfm_counter_store(memory, readCount)
  }
}
