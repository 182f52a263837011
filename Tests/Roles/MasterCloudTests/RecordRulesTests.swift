import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls) struct RecordRulesTests {
  private let fingerprint = KeyRing.fingerprint(of: SecretBytes([UInt8](repeating: 3, count: 32)))

  /// Checks a record on a master that knows only version 2 of the image key.
  private func refusal(version: UInt32, fingerprint named: [UInt8]) -> RPCError? {
    let key = KnownKey(kind: .image, version: 2, fingerprint: fingerprint, scope: "mo-1:a")
    let record = ObjectRecord(
      owner: "mo-1", imageKeyVersion: version, imageKeyFingerprint: named, collection: "a")
    do throws(RPCError) {
      try RecordRules.checkFingerprint(record, against: KeyRing(keys: [:], known: [key]))
      return nil
    } catch {
      return error
    }
  }

  /// Users could not decrypt the image.
  @Test func anImageSealedWithADifferentKeyOfTheSameVersionIsRefused() {
    var other = fingerprint
    other[0] ^= 1
    let error = refusal(version: 2, fingerprint: other)
    #expect(error?.code == .failedPrecondition && error?.reason == .otherKey)
    #expect(refusal(version: 2, fingerprint: fingerprint) == nil)
  }

  @Test func missingAndUnknownFingerprintsAreAccepted() {
    // Older owners send no fingerprint. Unknown versions are refused by another rule.
    #expect(refusal(version: 2, fingerprint: []) == nil)
    #expect(refusal(version: 3, fingerprint: [1, 2, 3, 4, 5, 6, 7, 8]) == nil)
  }
}
