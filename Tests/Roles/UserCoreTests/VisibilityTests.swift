import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import UserCore

@Suite(.computes) struct VisibilityTests {
  private func visibility(_ roles: String, _ terms: AccessTerms, isDirect: Bool = true) throws
    -> Visibility
  {
    let caller = try #require(Identity(uri: "sfmedir://test/main/\(roles)/person"))
    return try Visibility(of: caller, isDirect: isDirect, terms)
  }

  @Test(arguments: [Purpose.unspecified, .care, .browsing, .research])
  func aResearcherGetsThePseudonymisedFormWhateverItStates(_ purpose: Purpose) throws {
    let own = try visibility("researcher", AccessTerms(purpose: purpose))
    #expect(own.isPseudonymised && own.restated(.care).isPseudonymised)
  }

  @Test func onlyADirectCallGetsCare() throws {
    let care = AccessTerms(purpose: .care)
    #expect(try visibility("reader", care).purpose == .care)
    let ofPage = try visibility("reader", care, isDirect: false)
    #expect(ofPage.purpose == .browsing && ofPage.restated(.care).purpose == .browsing)
  }

  @Test(arguments: ["uploader", "officer"])
  func aPersonWhoIsNoReaderGetsNeitherFilesNorOtherSites(_ role: String) throws {
    let own = try visibility(role, AccessTerms())
    #expect(own.isConfinedToSite && !own.opensFiles)
  }

  @Test func theWholeSiteNeedsAnUploaderWhoIsAnAdmin() throws {
    let terms = AccessTerms(purpose: .care, isForWholeSite: true)
    for roles in ["reader", "researcher", "uploader", "admin"] {
      #expect(throws: RPCError.self) { try visibility(roles, terms) }
    }
    let own = try visibility("uploader+admin", terms)
    #expect(own.purpose == .care && !own.isConfinedToSite && !own.opensFiles)
  }
}
