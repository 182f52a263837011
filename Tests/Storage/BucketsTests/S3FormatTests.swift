import Base
import TestScheduling
import Testing

@testable import Buckets

@Suite(.computes) struct S3FormatTests {
  private static let keys = "aws_access_key_id = RIGHT\naws_secret_access_key = a=b\n"
  private static let other = "aws_access_key_id = OTHER\naws_secret_access_key = c\n"

  @Test(arguments: [
    keys, "[default]\n\(keys)", "[only]\n\(keys)", "[billing]\n\(other)\n[default]\n\(keys)",
    "[default]\n\(keys)[billing]\n\(other)", "; a comment\n \n  [ default ] \n# = x\n\(keys)",
    "\u{FEFF}[default]\r\nAWS_ACCESS_KEY_ID: RIGHT\r\nAWS_SECRET_ACCESS_KEY=a=b \r\n",
  ])
  func aCredentialsFileGivesTheDefaultOrTheOnlyProfile(file: String) throws {
    let found = try Credentials(file: Array(file.utf8))
    #expect(found.keyID == "RIGHT" && found.secret == SecretBytes(Array("a=b".utf8)))
  }

  @Test(arguments: [
    ("[one]\n\(keys)[two]\n\(other)", "none is [default]"),
    ("[one]\n\(keys)[default]\nregion = x\n", "in the profile [default]"), ("", "must set"),
  ])
  func anAmbiguousCredentialsFileIsRefused(file: String, reason: String) {
    let failure = #expect(throws: CredentialSource.Failure.self) {
      try Credentials(file: Array(file.utf8))
    }
    #expect(failure?.description.contains(reason) == true)
  }

  /// The keys and both signatures are the examples in Amazon's description of Signature Version 4.
  @Test func signaturesAreThoseOfAmazonsExamples() throws {
    let keys = try #require(
      Credentials(
        keyID: ArraySlice("AKIAIOSFODNN7EXAMPLE".utf8),
        secret: ArraySlice("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".utf8), token: nil))
    func signature(_ path: String, _ query: [(String, String)], range: String?) -> Substring? {
      var request = UnsignedRequest(
        method: "GET", address: "https://examplebucket.s3.amazonaws.com" + path, query: query)
      request.fields = ["x-amz-content-sha256": sha256([]).hex]
      request.fields["range"] = range
      let time = Timestamp(milliseconds: 1_369_353_600_000)
      return request.signedFields(with: keys, region: "us-east-1", at: time).last?.suffix(64)
    }
    #expect(
      signature("/test.txt", [], range: "bytes=0-9")
        == "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41")
    #expect(
      signature("", [("prefix", "J"), ("max-keys", "2")], range: nil)
        == "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7")
  }

  @Test(arguments: [true, false]) func bothListingsGiveTheOldestVersionFirst(isGoogle: Bool) throws
  {
    let tag = isGoogle ? "Generation" : "VersionId"
    let rows = (isGoogle ? [1, 2, 3] : [3, 2, 1]).map {
      "<Version><Key>p/a</Key><\(tag)>\($0)</\(tag)><IsLatest>\($0 == 3)</IsLatest>"
        + "<LastModified>2026-01-31T23:59:59.25Z</LastModified></Version>"
    }
    let next =
      isGoogle
      ? "<NextMarker>p/a</NextMarker><NextGenerationMarker>3</NextGenerationMarker>"
      : "<NextKeyMarker>p/a</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>"
    let text =
      "<ListBucketResult><IsTruncated>true</IsTruncated>\(next)\(rows.joined())</ListBucketResult>"
    let page = try #require(ListingPage(Array(text.utf8), prefix: "p/"))
    let versions = ListingPage.oldestFirst(page.versions, hasGenerations: isGoogle)
    #expect(versions.map(\.id) == ["1", "2", "3"])
    #expect(versions[0].storedAt == Timestamp(milliseconds: 1_769_903_999_250))
    #expect(page.versionParameter == (isGoogle ? "generation" : "versionId"))
    let markers = isGoogle ? ["marker", "generation-marker"] : ["key-marker", "version-id-marker"]
    #expect(page.next?.map(\.0) == markers)
  }

  @Test func anOldVersionWithoutAnIdIsNotDeleted() {
    var settings = BucketSettings(url: "http://127.0.0.1/b", prefix: "p", region: "r")
    // Without credentials no request leaves the process.
    settings.credentialsFile = "/nonexistent"
    let bucket = S3Bucket(settings)
    let failure = #expect(throws: BucketError.self) {
      try bucket.remove(ObjectVersion(key: "owner", id: nil, sizeBytes: 9, isCurrent: false))
    }
    #expect(failure?.description.contains("without ids") == true && bucket.requests == 0)
  }

  @Test func aLockRuleHasDaysOrYearsOrNoDefault() {
    func rule(_ state: String, _ period: String?) -> LockRule? {
      let rule = period.map {
        "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode>\($0)</DefaultRetention></Rule>"
      }
      let text = "<C><ObjectLockEnabled>\(state)</ObjectLockEnabled>\(rule ?? "")</C>"
      return LockRule(configuration: Array(text.utf8))
    }
    #expect(rule("Enabled", "<Days>30</Days>") == LockRule(mode: "GOVERNANCE", days: 30))
    #expect(rule("Enabled", "<Years>2</Years>")?.days == 732)
    #expect(rule("Enabled", nil) == LockRule(mode: nil, days: 0) && rule("", nil) == nil)
  }
}
