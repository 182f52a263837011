import Base
import ImageCipher
import TestScheduling
import Testing

@Suite(.computes) struct SealedRecordTests {
  private let text = Array("knee".utf8)
  private let place = Array("place".utf8)

  private func sealed(_ text: [UInt8]) -> [UInt8] {
    SealedRecord.seal(text, key: Vector.key, authenticating: place, entropy: SystemEntropy())
  }

  private func opened(_ record: [UInt8]) -> [UInt8]? {
    SealedRecord.open(record, key: Vector.key, authenticating: place)
  }

  /// The reference was computed in Python.
  @Test func aGoldenRecordIsWrittenAndRead() {
    let record = SealedRecord.seal(
      text, key: Vector.key, keyVersion: 7, authenticating: place,
      entropy: FixedEntropy(source: Vector.random))
    #expect(
      record.hex == "0100000007a0a1a2a3a4a5a6a7a8a9aaab8d7619487a17ba2007416698d9a7150f03d0ba31")
    #expect(
      SealedRecord.open(record, key: Vector.key, hasKeyVersion: true, authenticating: place) == text
    )
  }

  @Test func sealingTwiceGivesDifferentRecords() { #expect(sealed(text) != sealed(text)) }

  @Test func anotherPlaceOrAnotherKeyOpensNothing() {
    #expect(SealedRecord.open(sealed(text), key: Vector.otherKey, authenticating: place) == nil)
    #expect(SealedRecord.open(sealed(text), key: Vector.key, authenticating: place + [0]) == nil)
  }

  @Test func everyFlippedBitAndEveryOtherLengthIsDetected() {
    let record = sealed(text)
    for bit in 0..<8 * record.count {
      var altered = record
      altered[bit / 8] ^= 1 << UInt8(bit % 8)
      #expect(opened(altered) == nil, "bit \(bit)")
    }
    for count in 0...record.count + 1 where count != record.count {
      #expect(opened(Array((record + [0]).prefix(count))) == nil, "\(count) bytes")
    }
  }

  @Test(arguments: [0, 1, 15, 16, 17, 5_000]) func textsOfAnyLengthComeBack(count: Int) {
    #expect(opened(sealed(Vector.parabola(count))) == Vector.parabola(count))
  }
}
