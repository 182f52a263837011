import Base
import ImageCipher
import TestScheduling
import Testing

@Suite(.computes) struct SealedRecordTests {
  /// Written by a Python program: K_QIE 00 01 ..., data key 20 21 ..., version 7, nonce A0 A1 ...
  static let goldenKey =
    "0100000007a0a1a2a3a4a5a6a7a8a9aaabc6395e0e61ee24984a4cadf82b57eef1409d6b23a68274"
    + "5ba4371cbd43964b3e009b995b451c92ade362f1200974a5b4"
  /// The text "modality=MR;region=knee" sealed under the same data key.
  static let goldenTags =
    "01a0a1a2a3a4a5a6a7a8a9aaabb6ae6de9131eabe077fd41666c911b66b75f0afea6414d42f6b913"
    + "c9fd37d66e068203fd40c704"
  static let dataKey = SecretBytes([UInt8](0x20..<0x40))
  static let tags = Array("modality=MR;region=knee".utf8)
  static let entropy = FixedEntropy(source: Vector.random)
  /// Version, nonce and tag.
  static let overheadBytes = 1 + AES256GCM.nonceBytes + AES256GCM.tagBytes

  static func objectID(_ last: UInt8 = 0xFF) throws -> ObjectID {
    try #require(ObjectID([UInt8](hex: "00112233445566778899aabbccddee")! + [last]))
  }

  static func wrapped() throws -> [UInt8] {
    DataKeyWrap.wrap(
      dataKey, under: Vector.key, keyVersion: 7, objectID: try objectID(), entropy: entropy)
  }

  static func failure<Result>(_ body: () throws -> Result) -> SealedRecordError? {
    do {
      _ = try body()
      return nil
    } catch {
      return error as? SealedRecordError
    }
  }

  /// Changes each bit of a record, and expects that `open` detects it.
  private func expectEveryFlipFails<Result>(
    in record: [UInt8], _ open: ([UInt8]) throws -> Result
  ) {
    for bit in 0..<8 * record.count {
      var altered = record
      altered[bit / 8] ^= 1 << UInt8(bit % 8)
      let found = Self.failure { try open(altered) }
      #expect(found == (bit < 8 ? .unknownVersion(altered[0]) : .sealBroken), "bit \(bit)")
    }
  }

  @Test func goldenRecordsAreWrittenAndRead() throws {
    let wrapped = try Self.wrapped()
    #expect(wrapped.hex == Self.goldenKey)
    #expect(wrapped.count == DataKeyWrap.byteCount)
    #expect(try DataKeyWrap.keyVersion(of: wrapped) == 7)
    #expect(
      try DataKeyWrap.unwrap(wrapped, under: Vector.key, objectID: Self.objectID()) == Self.dataKey)
    let sealed = SealedTags.seal(Self.tags, dataKey: Self.dataKey, entropy: Self.entropy)
    #expect(sealed.hex == Self.goldenTags)
    #expect(sealed.count == Self.tags.count + Self.overheadBytes)
    #expect(try SealedTags.open(sealed, dataKey: Self.dataKey) == Self.tags)
  }

  @Test func wrappingTwiceGivesDifferentRecords() throws {
    let id = try Self.objectID()
    let records = (0..<2).map { _ in
      DataKeyWrap.wrap(
        Self.dataKey, under: Vector.key, keyVersion: 1, objectID: id, entropy: SystemEntropy())
    }
    #expect(records[0] != records[1])
    for record in records {
      #expect(
        try DataKeyWrap.unwrap(record, under: Vector.key, objectID: id) == Self.dataKey)
    }
  }

  @Test func anotherImageOrAnotherKeyOpensNothing() throws {
    let wrapped = try Self.wrapped()
    for (key, id) in [
      (Vector.key, try Self.objectID(0xFE)), (Vector.otherKey, try Self.objectID()),
    ] {
      #expect(throws: SealedRecordError.sealBroken) {
        try DataKeyWrap.unwrap(wrapped, under: key, objectID: id)
      }
    }
    let sealed = SealedTags.seal(Self.tags, dataKey: Self.dataKey, entropy: Self.entropy)
    #expect(throws: SealedRecordError.sealBroken) {
      try SealedTags.open(sealed, dataKey: Vector.key)
    }
  }

  @Test func alteredKeysAreDetected() throws {
    let wrapped = try Self.wrapped()
    let id = try Self.objectID()
    expectEveryFlipFails(in: wrapped) {
      try DataKeyWrap.unwrap($0, under: Vector.key, objectID: id)
    }
    for count in Array(0..<wrapped.count) + [wrapped.count + 1] {
      let cut = Array((wrapped + [0]).prefix(count))
      #expect(throws: SealedRecordError.wrongLength(bytes: count)) {
        try DataKeyWrap.unwrap(cut, under: Vector.key, objectID: id)
      }
    }
  }

  @Test func alteredTagsAreDetected() {
    let sealed = SealedTags.seal(Self.tags, dataKey: Self.dataKey, entropy: Self.entropy)
    expectEveryFlipFails(in: sealed) { try SealedTags.open($0, dataKey: Self.dataKey) }
    for count in 0..<sealed.count {
      let expected: SealedRecordError =
        count < Self.overheadBytes ? .wrongLength(bytes: count) : .sealBroken
      #expect(throws: expected, "\(count) bytes") {
        try SealedTags.open(Array(sealed.prefix(count)), dataKey: Self.dataKey)
      }
    }
  }

  @Test func tagsOfAnyLengthComeBack() throws {
    for count in [0, 1, 15, 16, 17, 5_000] {
      let tags = Vector.parabola(count)
      let sealed = SealedTags.seal(tags, dataKey: Self.dataKey, entropy: SystemEntropy())
      #expect(try SealedTags.open(sealed, dataKey: Self.dataKey) == tags)
    }
  }
}
