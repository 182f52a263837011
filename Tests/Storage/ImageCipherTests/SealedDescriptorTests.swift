import Base
import ImageCipher
import TestScheduling
import Testing

@Suite(.computes) struct SealedDescriptorTests {
  typealias Part = SealedDescriptor.Part
  typealias Place = SealedDescriptor.Place

  /// Written by a Python program: K_QIE 00 01 ..., version 7, image 00 11 22 ..., frame 2, code
  /// space "radiology-1", owner "mo-1", nonce A0 A1 ..., text ``Vector/parabola(_:)``.
  private static let goldenDescriptor =
    "0100000007a0a1a2a3a4a5a6a7a8a9aaab0c0ee43ffcb6bdbf28ff749965b4fb7db35a5141ac8952"
    + "60b81067da629e27f766cb7526766583428b7d15ce34aa3deec003cbed5f371558d68d250afe3702"
    + "e31758428b01b3d8a8ea4982f56600f69cbf7468f6aded3a5c141b97adde70aa7a"
  /// The SHA-256 of the sealed regions.
  private static let goldenRegions =
    "e566481fd6f7f69ee77b940907207bd9f2bb6644561523272d9bb790e73bd13e"

  private static func place(
    _ last: UInt8 = 0xFF, frame: UInt32 = 2, codeSpace: String = "radiology-1"
  ) throws -> Place {
    Place(objectID: try SealedRecordTests.objectID(last), frame: frame, codeSpace: codeSpace)
  }

  private static func sealed(_ part: Part) throws -> [UInt8] {
    SealedDescriptor.seal(
      Vector.parabola(part.textBytes), part, of: try place(), owner: "mo-1", under: Vector.key,
      keyVersion: 7, entropy: SealedRecordTests.entropy)
  }

  /// Versions 7 and 8 have the same key, so that only the version differs.
  private static func failure(
    _ sealed: [UInt8], _ part: Part, of place: Place, owner: String = "mo-1",
    key: SecretBytes = Vector.key
  ) -> SealedRecordError? {
    let opener = DescriptorOpener { [7, 8].contains($2) ? key : nil }
    return SealedRecordTests.failure {
      try opener.open(sealed, part, of: place, owner: owner, collection: "a")
    }
  }

  @Test func goldenDescriptorsAreWrittenAndRead() throws {
    let (whole, regions) = (try Self.sealed(.whole), try Self.sealed(.regions))
    #expect(whole.hex == Self.goldenDescriptor)
    #expect(sha256(regions).hex == Self.goldenRegions)
    #expect((whole.count, regions.count) == (113, 2145))
    let opener = DescriptorOpener { $2 == 7 ? Vector.key : nil }
    for (part, sealed) in [(Part.whole, whole), (.regions, regions)] {
      #expect(sealed.count == part.sealedBytes)
      #expect(try SealedDescriptor.keyVersion(of: sealed, part) == 7)
      let text = try opener.open(sealed, part, of: Self.place(), owner: "mo-1", collection: "a")
      #expect(text == Vector.parabola(part.textBytes))
    }
  }

  @Test(arguments: [Part.whole, .regions, .embedding]) func itOpensInItsPlaceOnly(part: Part) throws
  {
    let sealed = try Self.sealed(part)
    let place = try Self.place()
    #expect(Self.failure(sealed, part, of: place) == nil)
    for other in [
      try Self.place(0xFE), try Self.place(frame: 3), try Self.place(codeSpace: "radiology-2"),
    ] { #expect(Self.failure(sealed, part, of: other) == .sealBroken, "\(other)") }
    #expect(Self.failure(sealed, part, of: place, owner: "mo-2") == .sealBroken)
    #expect(Self.failure(sealed, part, of: place, key: Vector.otherKey) == .sealBroken)
    var renumbered = sealed
    renumbered[4] = 8
    #expect(Self.failure(renumbered, part, of: place) == .sealBroken)
    renumbered[4] = 9
    #expect(Self.failure(renumbered, part, of: place) == .unknownKey(version: 9))
  }

  /// The texts have the same length, so that only the key distinguishes them.
  @Test func aDescriptorIsNoPartOfTheRegions() throws {
    let whole = try Self.sealed(.whole)
    let place = try Self.place()
    #expect(Self.failure(whole, .regions, of: place) == .wrongLength(bytes: 113))
    #expect(Self.failure(try Self.sealed(.regions), .whole, of: place) == .wrongLength(bytes: 2145))
    let tags = SealedTags.seal(
      Vector.parabola(80), dataKey: Vector.key, entropy: SealedRecordTests.entropy)
    // Without the tags at the end, which cover different data.
    #expect(whole[17..<97] != tags[13..<93])
  }

  @Test(arguments: [Part.whole, .regions, .embedding]) func everyFlippedByteIsDetected(part: Part)
    throws
  {
    let sealed = try Self.sealed(part)
    let place = try Self.place()
    for position in sealed.indices {
      var altered = sealed
      altered[position] ^= 1 << UInt8(position % 8)
      #expect(Self.failure(altered, part, of: place) != nil, "byte \(position)")
    }
    for count in [0, 1, 16, sealed.count - 1, sealed.count + 1] {
      let cut = Array((sealed + [0]).prefix(count))
      #expect(Self.failure(cut, part, of: place) == .wrongLength(bytes: count))
    }
  }

  @Test func anOpenerUsesTheKeyOfEachCollection() throws {
    let opener = DescriptorOpener { _, name, _ in name == "a" ? Vector.key : Vector.otherKey }
    let (sealed, place) = (try Self.sealed(.whole), try Self.place())
    let failures = ["a", "b", "a"].map { name in
      SealedRecordTests.failure {
        try opener.open(sealed, .whole, of: place, owner: "mo-1", collection: name)
      }
    }
    #expect(failures == [nil, .sealBroken, nil])
  }

  @Test func manyOwnersDoNotConfuseAnOpener() throws {
    let opener = DescriptorOpener { _, _, _ in Vector.key }
    let place = try Self.place()
    for round in 0..<2 {
      for owner in 0..<50 {
        let text = Vector.parabola(80 + owner).suffix(80)
        let sealed = SealedDescriptor.seal(
          Array(text), .whole, of: place, owner: "mo-\(owner)", under: Vector.key,
          keyVersion: UInt32(1 + round), entropy: SystemEntropy())
        #expect(
          try opener.open(sealed, .whole, of: place, owner: "mo-\(owner)", collection: "a")
            == Array(text))
      }
    }
  }
}
