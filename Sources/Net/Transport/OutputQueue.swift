/// Output in the order in which it is sent. Small pieces are copied into one buffer, large arrays
/// are kept.
struct OutputQueue {
  private struct Slice {
    /// The number of buffered bytes that come before it, counted from the queue's beginning.
    var position: Int
    var bytes: [UInt8]
    var start: Int
    var end: Int
  }

  private var gathered: UnsafeMutableRawPointer?
  /// The size of the buffer.
  private(set) var capacity = 0
  /// The first unsent byte of the buffer. Invariant: start <= end <= capacity, and the position of
  /// each unsent slice is in start...end.
  private var start = 0
  private var end = 0
  private var slices: [Slice] = []
  private var firstSlice = 0
  /// The unsent bytes of the slices from `firstSlice` on.
  private var sliceBytes = 0

  private let buffers: LoopBuffers

  init(buffers: LoopBuffers) { self.buffers = buffers }

  /// True if small messages nearly fill a TLS record and there is no large array.
  var fillsRecord: Bool { sliceBytes == 0 && end - start >= Self.recordBytes }

  private static let recordBytes = 12 << 10

  var count: Int { end - start + sliceBytes }

  /// Releases all memory. The queue can be used again.
  mutating func removeAll() {
    giveBack()
    slices = []
    firstSlice = 0
    sliceBytes = 0
  }

  private mutating func giveBack() {
    if let gathered { buffers.giveBack(gathered, capacity) }
    gathered = nil
    capacity = 0
    start = 0
    end = 0
  }

  /// Returns room for `count` bytes. The caller must fill all of it at once.
  mutating func reserve(_ count: Int) -> UnsafeMutableRawBufferPointer {
    if count > capacity - end { grow(count) }
    assert(end + count <= capacity, "\(count) bytes at \(end) in a buffer of \(capacity)")
    let room = UnsafeMutableRawBufferPointer(start: gathered! + end, count: count)
    end += count
    return room
  }

  /// Adds a part of an array without copying it.
  mutating func append(slice bytes: [UInt8], from first: Int, to last: Int) {
    assert(
      0 <= first && first <= last && last <= bytes.count,
      "bytes \(first) to \(last) of \(bytes.count)")
    if firstSlice >= 32, firstSlice * 2 >= slices.count { dropSentSlices() }
    slices.append(Slice(position: end, bytes: bytes, start: first, end: last))
    sliceBytes += last - first
  }

  /// Makes room for more bytes and drops those that were sent. The queue of a slow reader is never
  /// empty and would otherwise keep everything that went through it.
  private mutating func grow(_ count: Int) {
    let live = end - start
    if let gathered, live + count <= capacity, start >= capacity / 2 {
      gathered.copyMemory(from: gathered + start, byteCount: live)
    } else {
      let (memory, size) = buffers.takeOutput(atLeast: live + count)
      if let gathered {
        memory.copyMemory(from: gathered + start, byteCount: live)
        buffers.giveBack(gathered, capacity)
      }
      gathered = memory
      capacity = size
    }
    dropSentSlices()
    for index in slices.indices { slices[index].position -= start }
    start = 0
    end = live
  }

  private mutating func dropSentSlices() {
    slices.removeFirst(firstSlice)
    firstSlice = 0
  }

  /// Calls `body` with the next bytes, at most `limit`, and whether more follow. False if the queue
  /// is empty.
  mutating func takeNext(
    limit: Int, _ body: (UnsafeRawBufferPointer, _ more: Bool) -> Void
  ) -> Bool {
    let total = self.count
    let boundary = firstSlice < slices.count ? slices[firstSlice].position : end
    assert(
      start <= boundary && boundary <= end,
      "a slice at \(boundary), outside the unsent bytes \(start) to \(end)")
    if start < boundary {
      let count = min(limit, boundary - start)
      body(UnsafeRawBufferPointer(start: gathered! + start, count: count), count < total)
      start += count
      if start == end { rewind() }
      return true
    }
    guard firstSlice < slices.count else { return false }
    let slice = slices[firstSlice]
    let count = min(limit, slice.end - slice.start)
    slice.bytes.withUnsafeBytes {
      body(UnsafeRawBufferPointer(rebasing: $0[slice.start..<slice.start + count]), count < total)
    }
    slices[firstSlice].start += count
    sliceBytes -= count
    if slices[firstSlice].start == slices[firstSlice].end {
      slices[firstSlice].bytes = []
      firstSlice += 1
      if start == end { rewind() }
    }
    return true
  }

  /// Returns the buffer to the loop if everything was sent, so that idle connections hold no
  /// memory.
  private mutating func rewind() {
    guard firstSlice == slices.count else { return }
    assert(count == 0, "\(end - start) buffered bytes and \(sliceBytes) of slices are unsent")
    slices.removeAll(keepingCapacity: true)
    firstSlice = 0
    giveBack()
  }
}
