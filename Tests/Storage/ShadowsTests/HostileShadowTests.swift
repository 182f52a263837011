import Base
import Shadows
import TestScheduling
import Testing

/// Bytes that no split made must cause a typed error, never a crash or a wrong secret.
@Suite(.computes) struct HostileShadowTests {
  let scheme = BaiScheme()
  let shadows: [Shadow]
  let recorded: ShadowTags

  init() throws {
    shadows = try BaiVectorTests.published()
    recorded = tags(of: shadows)
  }

  /// Returns the error of a join. By default, the tags of these shadows are the recorded ones.
  private func refusal(
    _ shadows: [Shadow], threshold: Int = 3, _ recorded: ShadowTags? = nil
  ) -> ShadowError? {
    #expect(throws: ShadowError.self) {
      try scheme.join(
        shadows: shadows, threshold: threshold, expectedTags: recorded ?? tags(of: shadows))
    }
  }

  @Test func everyAlteredByteOfABodyIsDetected() throws {
    for position in shadows[1].body.indices {
      var body = shadows[1].body
      body[position] ^= UInt8(1 << (position % 8))
      let altered = [shadows[0], Shadow(header: shadows[1].header, body: body), shadows[2]]
      #expect(refusal(altered, recorded) == .corruptShadow(index: 2), "byte \(position)")
      #expect(throws: ShadowError.corruptShadow(index: 2), "byte \(position)") {
        try scheme.repair(lost: 5, shadows: altered, threshold: 3, expectedTags: recorded)
      }
    }
  }

  @Test func everyAlteredByteOfAHeaderIsDetected() throws {
    for position in 0..<ShadowHeader.byteCount {
      var bytes = shadows[1].bytes
      bytes[position] ^= 0x80
      #expect(throws: ShadowError.self, "byte \(position)") {
        let altered = try Shadow(parsing: bytes)
        _ = try scheme.join(
          shadows: [shadows[0], altered, shadows[2]], threshold: 3, expectedTags: recorded)
      }
    }
  }

  @Test func headers() throws {
    let bytes = shadows[3].header.bytes
    #expect(bytes.count == 36)
    #expect(
      bytes.hex == "42414931" + "01100400" + "00000001"
        + "000102030405060708090a0b0c0d0e0f" + "00000000000005dc")
    #expect(try ShadowHeader(parsing: bytes + [1, 2]) == shadows[3].header)
    func fault(_ position: Int, _ value: UInt8) -> ShadowError? {
      var altered = bytes
      altered[position] = value
      return #expect(throws: ShadowError.self) { try ShadowHeader(parsing: altered) }
    }
    #expect(fault(3, 0x32) == .malformedShadow(.unknownFormat))
    #expect(fault(4, 2) == .malformedShadow(.unsupportedVersion(2)))
    #expect(fault(5, 8) == .malformedShadow(.unsupportedBlockOrder(8)))
    #expect(fault(6, 0) == .malformedShadow(.indexZero))
    #expect(fault(7, 1) == .malformedShadow(.reservedByteInUse(1)))
    #expect(
      fault(28, 0xFF) == .secretTooLarge(byteCount: 0xFF << 56 | 1500, maximum: 1 << 30))
    #expect(
      fault(28, 0x7F) == .secretTooLarge(byteCount: 0x7F << 56 | 1500, maximum: 1 << 30))
    for count in 0..<36 {
      #expect(throws: ShadowError.malformedShadow(.truncatedHeader(byteCount: count))) {
        try ShadowHeader(parsing: Array(bytes.prefix(count)))
      }
    }
    #expect(throws: ShadowError.indexOutOfRange(256)) {
      try ShadowHeader(index: 256, epoch: 1, imageID: sequentialID, secretByteCount: 1)
    }
  }

  /// Although the body has its recorded tag.
  @Test func wrongLengths() throws {
    for count in [0, 1, 36, 96, 607, 609, 100_000] {
      let body = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
      let set = [shadows[0], shadows[1], Shadow(header: shadows[2].header, body: body)]
      #expect(
        refusal(set) == .malformedShadow(.wrongBodyLength(byteCount: count, expected: 608)))
    }
    // Three headers claim a gigabyte, which is refused before anything is allocated.
    let claims = try (1...3).map {
      Shadow(
        header: try ShadowHeader(
          index: $0, epoch: 1, imageID: sequentialID, secretByteCount: 1 << 30), body: [1])
    }
    let expected = try scheme.bodyByteCount(secretByteCount: 1 << 30, threshold: 3)
    #expect(
      refusal(claims) == .malformedShadow(.wrongBodyLength(byteCount: 1, expected: expected)))
  }

  @Test func mixedSets() throws {
    func other(_ imageID: ImageID, _ epoch: UInt32, _ byteCount: Int) throws -> Shadow {
      Shadow(
        header: try ShadowHeader(
          index: 2, epoch: epoch, imageID: imageID, secretByteCount: byteCount),
        body: shadows[1].body)
    }
    for stranger in [
      try other(ImageID(Array(1...16))!, 1, 1500), try other(sequentialID, 2, 1500),
      try other(sequentialID, 1, 1499),
    ] { #expect(refusal([shadows[0], stranger, shadows[2]]) == .inconsistentShadows(index: 2)) }
    var partial = recorded
    partial[3] = nil
    #expect(refusal(Array(shadows[0..<3]), partial) == .missingTag(index: 3))
    #expect(throws: ShadowError.missingTag(index: 3)) {
      try scheme.repair(
        lost: 3, shadows: Array(shadows[0..<2] + [shadows[4]]), threshold: 3,
        expectedTags: partial)
    }
    #expect(throws: ShadowError.indexOutOfRange(0)) {
      try scheme.repair(lost: 0, shadows: shadows, threshold: 3, expectedTags: recorded)
    }
    #expect(
      refusal(shadows, threshold: 9) == .impossibleThreshold(threshold: 9, shadowCount: 5))
  }

  @Test func inventedSets() throws {
    let seed: UInt64 = 555
    let entropy = SeededEntropy(seed: seed)
    let length = try scheme.bodyByteCount(secretByteCount: 100_000, threshold: 3)
    func invented(_ body: () -> [UInt8]) throws -> [Shadow] {
      try (1...3).map {
        Shadow(
          header: try ShadowHeader(
            index: $0, epoch: 1, imageID: sequentialID, secretByteCount: 100_000), body: body())
      }
    }
    // The vectors are linearly dependent.
    for fill: UInt8 in [0, 7] {
      let set = try invented { [UInt8](repeating: fill, count: length) }
      #expect(refusal(set) == .contradictoryShadows)
    }
    var contradictions = 0
    for _ in 0..<12 {
      let set = try invented { entropy.bytes(length) }
      do {
        let joined = try scheme.join(
          shadows: set, threshold: 3, expectedTags: tags(of: set))
        #expect(joined.count == 100_000)
      } catch {
        #expect(error == .contradictoryShadows, "seed \(seed)")
        contradictions += 1
      }
    }
    // Half of all sets of this length have a sum of 65536 somewhere.
    #expect(contradictions > 0, "seed \(seed)")
    // The repair restores an invented shadow, which must not be accepted as the recorded one.
    #expect(throws: ShadowError.contradictoryShadows) {
      let set = try invented { [UInt8](repeating: 1, count: length) }
      var known = tags(of: set)
      known[4] = [UInt8](repeating: 0, count: 16)
      _ = try scheme.repair(lost: 4, shadows: set, threshold: 3, expectedTags: known)
    }
  }
}
