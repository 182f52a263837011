import Base
import Shadows
import Testing

/// SHAKE-256 (FIPS 202) as an endless stream, the generator of the reference vectors.
struct ShakeStream: MatrixByteSource {
  private var state = [UInt64](repeating: 0, count: 25)
  private var available = 0
  private static let rateBytes = 136

  init(seed: String) { self.init(seed: Array(seed.utf8)) }

  init(seed: [UInt8]) {
    precondition(seed.count < Self.rateBytes, "a seed of one block")
    var block = seed + [0x1F] + [UInt8](repeating: 0, count: Self.rateBytes - seed.count - 1)
    block[Self.rateBytes - 1] ^= 0x80
    for (position, byte) in block.enumerated() {
      state[position / 8] ^= UInt64(byte) << (8 * (position % 8))
    }
    permute()
    available = Self.rateBytes
  }

  mutating func next() -> UInt8 {
    if available == 0 {
      permute()
      available = Self.rateBytes
    }
    let position = Self.rateBytes - available
    available -= 1
    return UInt8(truncatingIfNeeded: state[position / 8] >> (8 * (position % 8)))
  }

  mutating func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    for position in buffer.indices { buffer[position] = next() }
  }

  mutating func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in next() } }

  private mutating func permute() {
    var register: UInt8 = 1
    var row = [UInt64](repeating: 0, count: 5)
    forEachIndex(24) { _ in
      Self.theta(&state, &row)
      Self.rhoPiChi(&state, &row)
      forEachIndex(7) { j in
        if register & 1 == 1 { state[0] ^= 1 << ((1 << UInt64(j)) - 1) }
        register = register & 0x80 == 0 ? register << 1 : register << 1 ^ 0x71
      }
    }
  }

  private typealias Lanes = UnsafeMutablePointer<UInt64>

  private static func theta(_ state: Lanes, _ parity: Lanes) {
    forEachIndex(5) { x in parity[x] = 0 }
    forEachIndex(25) { at in parity[at % 5] ^= state[at] }
    forEachIndex(25) { at in
      let right: UInt64 = parity[(at + 1) % 5]
      let rotated: UInt64 = right &<< 1 | right &>> 63
      state[at] ^= parity[(at + 4) % 5] ^ rotated
    }
  }

  private static func rhoPiChi(_ state: Lanes, _ row: Lanes) {
    var x = 1
    var y = 0
    var shift: UInt64 = 0
    var step: UInt64 = 0
    var current = state[1]
    forEachIndex(24) { _ in
      let nextY = (2 * x + 3 * y) % 5
      x = y
      y = nextY
      step += 1
      shift = (shift + step) % 64
      let rotated: UInt64 = current &<< shift | current &>> (64 - shift)
      current = state[x + 5 * y]
      state[x + 5 * y] = rotated
    }
    forEachIndex(5) { y in
      let lanes = state + 5 * y
      forEachIndex(5) { x in row[x] = lanes[x] }
      forEachIndex(5) { x in
        let masked: UInt64 = ~row[(x + 1) % 5] & row[(x + 2) % 5]
        lanes[x] = row[x] ^ masked
      }
    }
  }
}

/// Without optimization, a loop over a range takes many times as long.
private func forEachIndex(_ count: Int, _ body: (Int) -> Void) {
  var index = 0
  while index < count {
    body(index)
    index += 1
  }
}

/// Entropy from a seed, for one thread.
final class SeededEntropy: Entropy, @unchecked Sendable {
  private var random: SplitMix64

  init(seed: UInt64) { random = SplitMix64(seed: seed) }

  func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    for position in buffer.indices { buffer[position] = UInt8(truncatingIfNeeded: next() >> 24) }
  }

  func next() -> UInt64 { random.next() }

  func below(_ bound: Int) -> Int { Int(next() % UInt64(bound)) }

  func subset(of indices: [Int], count: Int) -> [Int] {
    var rest = indices
    return (0..<count).map { _ in rest.remove(at: below(rest.count)) }
  }
}

/// Returns the given bytes, then those of the reference vectors.
struct PrefixedSource: MatrixByteSource {
  var prefix: [UInt8]
  var rest = ShakeStream(seed: "SFMedIR-bai-test")

  mutating func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    let count = min(prefix.count, buffer.count)
    buffer.copyBytes(from: prefix.prefix(count))
    prefix.removeFirst(count)
    rest.fill(UnsafeMutableRawBufferPointer(rebasing: buffer[count...]))
  }
}

/// Returns the given bytes in order, for one thread.
final class ListedEntropy: Entropy, @unchecked Sendable {
  private var rest: ArraySlice<UInt8>

  init(_ bytes: [UInt8]) { rest = bytes[...] }

  func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    precondition(rest.count >= buffer.count, "\(buffer.count) bytes of \(rest.count)")
    buffer.copyBytes(from: rest.prefix(buffer.count))
    rest = rest.dropFirst(buffer.count)
  }
}

/// The key of all tags in these tests: 64 65 ... 83 (hexadecimal).
let macKey = SecretBytes([UInt8](100..<132))

extension BaiScheme {
  func codec(_ byteCount: Int, _ threshold: Int, epoch: UInt32 = 3, id: ObjectID = sequentialID)
    throws -> ShadowCodec
  {
    ShadowCodec(
      try StripeLayout(scheme: self, parts: [UInt64(byteCount)], threshold: threshold),
      objectID: id, epoch: epoch, macKey: macKey)
  }

  /// The reference implementation writes 36 bytes before each share.
  func referenceForm(
    of secret: [UInt8], _ threshold: Int, _ count: Int, id: ObjectID = sequentialID,
    epoch: UInt32 = 1
  ) -> [[UInt8]] {
    let sharing = Sharing(threshold: threshold, shadowCount: count)
    return zip(UInt8(1)..., shares(of: secret, sharing, objectID: id, entropy: SystemEntropy())).map
    {
      var header = Array("BAI1".utf8) + [1, 16]
      header += [$0, 0]
      header.append(bigEndian: epoch)
      header += id.bytes
      header.append(bigEndian: UInt64(secret.count))
      return header + $1
    }
  }

  func join(referenceForm shadows: [[UInt8]], _ byteCount: Int, id: ObjectID = sequentialID)
    -> [UInt8]?
  {
    stripe(from: shadows.map { (Int($0[6]), Array($0[36...])) }, byteCount: byteCount, objectID: id)
  }
}

extension ShadowCodec {
  func split(_ secret: [UInt8], _ count: Int) -> [Shadow] {
    split(secret[...], stripes: layout.stripes, shadowCount: count, entropy: SystemEntropy())
  }
}

func combinations(_ indices: [Int], _ count: Int) -> [[Int]] {
  if count == 0 { return [[]] }
  return indices.indices.flatMap { first in
    combinations(Array(indices[(first + 1)...]), count - 1).map { [indices[first]] + $0 }
  }
}

let sequentialID = ObjectID(Array(0..<16))!
