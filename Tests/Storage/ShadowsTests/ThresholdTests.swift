import Base
import TestScheduling
import Testing

@testable import Shadows

/// Tests the choice of (r, s) and the encrypted threshold.
@Suite(.computes) struct ThresholdTests {
  let key = SecretBytes(Array(0..<32))

  @Test func allowedSharings() {
    let five = ThresholdPolicy(liveSlaveCount: 5).allowed
    #expect(
      Set(five) == [
        Sharing(threshold: 2, shadowCount: 3), Sharing(threshold: 2, shadowCount: 4),
        Sharing(threshold: 3, shadowCount: 4),
      ])
    let all = ThresholdPolicy(liveSlaveCount: 5, spareSlaves: 0).allowed
    #expect(all.count == 6 && all.contains(Sharing(threshold: 4, shadowCount: 5)))
    let tolerant = ThresholdPolicy(minimumTolerance: 4, liveSlaveCount: 10, spareSlaves: 0)
    #expect(tolerant.allowed.count == 5 + 4 + 3 + 2 + 1)
    #expect(tolerant.allowed.contains(Sharing(threshold: 6, shadowCount: 10)))
    let large = ThresholdPolicy(maximumThreshold: 100, liveSlaveCount: 1000).allowed
    #expect(large.allSatisfy { $0.threshold <= 8 && $0.shadowCount <= 255 })
    #expect(large.contains(Sharing(threshold: 8, shadowCount: 255)))
    #expect(large.count == (3...255).reduce(0) { $0 + min(7, $1 - 2) })
    #expect(Set(large).count == large.count)
  }

  @Test func aRefusalSaysHowManySlavesAreNeededAndWhy() {
    let withSpare = NoSharingAllowed(policy: ThresholdPolicy(liveSlaveCount: 3)).description
    #expect(withSpare.hasPrefix("3 slaves accept shadows, but a new file needs 4 "))
    #expect(withSpare.contains("(2 to restore it, 1 that may fail, 1 kept free for repair)"))
    let policy = ThresholdPolicy(minimumTolerance: 2, liveSlaveCount: 1, spareSlaves: 0)
    let withoutSpare = NoSharingAllowed(policy: policy).description
    #expect(withoutSpare.hasPrefix("1 slave accepts shadows, but a new file needs 4 "))
    #expect(withoutSpare.contains("(2 to restore it, 2 that may fail)"))
  }

  @Test func emptySets() {
    for policy in [
      ThresholdPolicy(liveSlaveCount: 0), ThresholdPolicy(liveSlaveCount: 3),
      ThresholdPolicy(liveSlaveCount: -7), ThresholdPolicy(maximumThreshold: 1, liveSlaveCount: 9),
      ThresholdPolicy(minimumTolerance: 5, liveSlaveCount: 7),
      ThresholdPolicy(minimumTolerance: Int.max, liveSlaveCount: 7),
    ] {
      #expect(throws: NoSharingAllowed(policy: policy)) {
        try policy.draw(entropy: SystemEntropy())
      }
    }
    #expect(throws: Never.self) {
      try ThresholdPolicy(liveSlaveCount: 3, spareSlaves: 0).draw(entropy: SystemEntropy())
    }
  }

  @Test func theLimitForStoredBytesYieldsToTheOtherRules() throws {
    func drawn(slaves: Int, tolerance: Int) throws -> Set<[Int]> {
      var policy = ThresholdPolicy(minimumTolerance: tolerance, liveSlaveCount: slaves)
      policy.maximumExpansionPercent = 150
      let entropy = SeededEntropy(seed: 1)
      return Set(
        try (0..<300).map { _ in try policy.draw(entropy: entropy) }.map {
          [$0.threshold, $0.shadowCount]
        })
    }
    #expect(try drawn(slaves: 5, tolerance: 1) == [[2, 3], [3, 4]])
    #expect(
      try drawn(slaves: 20, tolerance: 2) == [
        [4, 6], [5, 7], [6, 8], [6, 9], [7, 9], [7, 10], [8, 10], [8, 11], [8, 12],
      ])
    #expect(try drawn(slaves: 7, tolerance: 3) == [[3, 6]])
  }

  @Test func drawsAreUniform() throws {
    let seed: UInt64 = 2_026
    let entropy = SeededEntropy(seed: seed)
    let policy = ThresholdPolicy(liveSlaveCount: 10, spareSlaves: 0)
    var counts: [Sharing: Int] = [:]
    let draws = 36_000
    for _ in 0..<draws { counts[try policy.draw(entropy: entropy), default: 0] += 1 }
    let expected = Double(draws) / Double(policy.allowed.count)
    #expect(Set(counts.keys) == Set(policy.allowed))
    let chiSquare = counts.values.reduce(0.0) {
      $0 + (Double($1) - expected) * (Double($1) - expected) / expected
    }
    // 35 sharings: 99.9 % of all seeds stay below 65.2.
    #expect(policy.allowed.count == 35 && chiSquare < 65.2, "seed \(seed), \(chiSquare)")
  }

  @Test func encryptedThresholds() throws {
    let other = SecretBytes(Array(1...32))
    func seal(_ threshold: Int) -> EncryptedThreshold {
      EncryptedThreshold(
        threshold: threshold, macKey: macKey, key: key, keyVersion: 0x0102_0304,
        objectID: sequentialID, epoch: 9,
        entropy: SystemEntropy())
    }
    for threshold in [2, 3, 8, 255] {
      let sealed = seal(threshold)
      #expect(sealed.bytes.count == 80 && Array(sealed.bytes[0..<4]) == [1, 2, 3, 4])
      let again = try EncryptedThreshold(parsing: sealed.bytes)
      #expect(again == sealed && again.keyVersion == 0x0102_0304)
      let opened = try again.open(key: key, objectID: sequentialID, epoch: 9)
      #expect(opened == (threshold, macKey))
    }
    #expect(seal(3) != seal(3))
    let sealed = seal(6)
    let refusal = EncryptedThresholdError.notAuthentic(keyVersion: 0x0102_0304)
    #expect(throws: refusal) { try sealed.open(key: other, objectID: sequentialID, epoch: 9) }
    #expect(throws: refusal) { try sealed.open(key: key, objectID: sequentialID, epoch: 8) }
    #expect(throws: refusal) {
      try sealed.open(key: key, objectID: ObjectID(Array(1...16))!, epoch: 9)
    }
    for position in 4..<80 {
      var bytes = sealed.bytes
      bytes[position] ^= 1
      let altered = try EncryptedThreshold(parsing: bytes)
      #expect(throws: refusal, "byte \(position)") {
        try altered.open(key: key, objectID: sequentialID, epoch: 9)
      }
    }
    for count in [0, 48, 79, 81] {
      #expect(throws: EncryptedThresholdError.wrongLength(byteCount: count)) {
        try EncryptedThreshold(parsing: [UInt8](repeating: 0, count: count))
      }
    }
  }

  /// The vector of docs/formats/encrypted-threshold.md, from another implementation of AES-GCM.
  @Test func theEncryptedThresholdIsAsPublished() throws {
    let sealed = EncryptedThreshold(
      threshold: 3, macKey: macKey, key: key, keyVersion: 1, objectID: sequentialID, epoch: 1,
      entropy: ListedEntropy(Array(0x20..<0x2c)))
    let published =
      "00000001" + "202122232425262728292a2b" + "d13aa6706c981a0e1a7c42cec118f4f9"
      + "b42c8afbefe90985009b027d39fb2c7a01fb9373f65c4fa1688010edd8889d4b"
      + "89252669578af26b6d341a5a568fd79d"
    #expect(sealed.bytes.hex == published)
    let opened = try EncryptedThreshold(parsing: [UInt8](hex: published)!)
      .open(key: key, objectID: sequentialID, epoch: 1)
    #expect(opened == (3, macKey))
  }

  /// The seal is valid, but the plain text has another format.
  @Test func authenticTextsOfAnotherFormatAreRefused() throws {
    let nonce = [UInt8](repeating: 5, count: 12)
    for start in [[1] + [UInt8](repeating: 0, count: 15), [3] + [UInt8](repeating: 1, count: 15)] {
      let sealed = key.withBytes {
        AES256GCM.seal(
          start + [UInt8](repeating: 9, count: 32), key: $0, nonce: nonce,
          authenticating: sequentialID.bytes + [0, 0, 0, 9])
      }
      let threshold = try EncryptedThreshold(parsing: [0, 0, 0, 1] + nonce + sealed)
      #expect(throws: EncryptedThresholdError.unknownForm) {
        try threshold.open(key: key, objectID: sequentialID, epoch: 9)
      }
    }
  }
}
