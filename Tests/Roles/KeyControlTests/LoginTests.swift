import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls, .teardown) struct LoginTests {
  @Test func aKeyWithAPassphraseWorksFromLoginToLogoutOrExpiry() async throws {
    let fixture = try await Fixture()
    let folder = try TemporaryDirectory()
    let passphrase = SecretBytes(Array("correct horse".utf8))
    let clock = ManualClock()
    let person = fixture.enrollment(in: folder, as: nil, clock: clock)
    defer { person.logOut() }
    let joined = try await person.join(
      fixture.joinFile(in: folder, .reader, "north/rob"), passphrase: passphrase)
    #expect(try person.load().identity == joined.identity)
    #expect(try folder.files(containing: Array("BEGIN PRIVATE KEY".utf8)) == [])
    person.logOut()
    #expect(throws: EnrollmentError.wrongPassphrase) {
      try person.logIn(passphrase: SecretBytes(Array("wrong".utf8)))
    }
    #expect(throws: EnrollmentError.loginNeeded) { try person.signature(for: Decision()) }
    try person.logIn(passphrase: passphrase)
    _ = try await person.loadOrJoin(joinFile: nil)
    clock.advance(seconds: 13 * 3600)
    await #expect(throws: EnrollmentError.loginNeeded) {
      try await person.loadOrJoin(joinFile: nil)
    }
    await #expect(throws: EnrollmentError.loginNeeded) { try await person.renew() }
  }
}
