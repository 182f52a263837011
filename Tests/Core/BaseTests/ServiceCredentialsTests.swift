import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct ServiceCredentialsTests {
  @Test func aServiceFindsTheCredentialsThatItGot() throws {
    let folder = try TemporaryDirectory()
    let path = try folder.write("seal-key", [1])
    let credentials = ServiceCredentials(folder: folder.path)
    #expect(credentials.path(of: "seal-key") == path)
    #expect(credentials.path(of: "join-file") == nil)
    #expect(credentials.contain(path))
    #expect(!credentials.contain(folder.path + "-other/seal-key"))
  }

  @Test func aProgramOutsideOfAServiceHasNone() {
    let credentials = ServiceCredentials(folder: nil)
    #expect(credentials.path(of: "seal-key") == nil)
    #expect(!credentials.contain("/seal-key"))
  }
}
