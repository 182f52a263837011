import Base
import ImageCipher
import TestScheduling
import Testing

@Suite(.computes) struct SealedDescriptorTests {
  typealias Part = SealedDescriptor.Part
  static let parts: [Part] = [.descriptor, .regions, .embedding]
  private var cipher: SealedDescriptor { SealedDescriptor(sharedKey: Vector.key) }

  private func place(
    _ part: Part, file: UInt32 = 5, frame: UInt32 = 2, model: String = "radiology-1"
  ) -> SealedDescriptor.Place {
    SealedDescriptor.Place(part, file: file, frame: frame, model: model)
  }

  private func sealed(_ part: Part) -> [UInt8] {
    cipher.seal(
      Vector.parabola(part.textBytes), at: place(part), entropy: FixedEntropy(source: Vector.random)
    )
  }

  /// The references were computed in Python.
  @Test(arguments: [
    (Part.descriptor, "da72fb6728c60c2968be951f0242b2b61fa176e129c7ece62c1b315bfef33b9f"),
    (.regions, "e28609cd565ec2db6b2d4725e83ee54b6f88b533951b6da408f28e9bd57f0bc0"),
    (.embedding, "6f9d265635df0ea13325cc4cfdb1de700fcf898ffceee6c57bd4f6fb4f845cfa"),
  ]) func goldenPartsAreWrittenAndRead(part: Part, digest: String) {
    #expect(sha256(sealed(part)).hex == digest)
    #expect(sealed(part).count == part.sealedBytes)
    #expect(cipher.open(sealed(part), at: place(part)) == Vector.parabola(part.textBytes))
  }

  @Test(arguments: parts) func aPartOpensInItsPlaceOnly(part: Part) {
    let others = [
      place(part, file: 6), place(part, frame: 3), place(part, file: 2, frame: 5),
      place(part, model: "radiology-2"),
    ]
    for other in others + Self.parts.filter({ $0 != part }).map({ place($0) }) {
      #expect(cipher.open(sealed(part), at: other) == nil)
    }
    #expect(SealedDescriptor(sharedKey: Vector.otherKey).open(sealed(part), at: place(part)) == nil)
  }

  @Test(arguments: parts) func everyFlippedByteIsDetectedAndLeavesTheCipherUsable(part: Part) {
    let cipher = cipher
    let sealed = sealed(part)
    for position in sealed.indices {
      var altered = sealed
      altered[position] ^= 1 << UInt8(position % 8)
      #expect(cipher.open(altered, at: place(part)) == nil, "byte \(position)")
    }
    for count in [0, 1, 16, sealed.count - 1, sealed.count + 1] {
      #expect(cipher.open(Array((sealed + [0]).prefix(count)), at: place(part)) == nil)
    }
    #expect(cipher.open(sealed, at: place(part)) != nil)
  }
}
