import ImagePipeline
import ImageTestSupport
import Messages
import SiteRules
import TestScheduling
import Testing

@Suite(.computes) struct GateTests {
  private func refusals(_ files: Gate.Case) -> [Gate.Refusal?] {
    [Purpose.care, .unspecified, .browsing, .research].map {
      if case .failure(let refusal) = Gate.decide(files, for: $0) { refusal } else { nil }
    }
  }

  @Test func eachPurposeAdmitsNoMoreThanTheOneBefore() {
    let head = FileMetadata(burntInText: true, mayShowFace: true)
    #expect(refusals(.init(head, isWithheld: true)) == [nil, .withheld, .withheld, .withheld])
    let onlyResearchRefuses: [(Gate.Case, Gate.Refusal?)] = [
      (.init(head, isWithheld: false), .pixels([.text, .face])),
      (.init(head, isWithheld: false, accepted: [.text]), .pixels([.face])),
      (.init(head, isWithheld: false, accepted: [.text, .face]), nil),
      (.init(FileMetadata(staysAtSite: "a report"), isWithheld: false), .staysAtSite("a report")),
      (.init(FileMetadata(), isWithheld: false, hasSharedForm: false), .noSharedForm),
      (.init(nil, isWithheld: false), .noSharedForm),
    ]
    for (files, refusal) in onlyResearchRefuses {
      #expect(refusals(files) == [nil, nil, nil, refusal])
    }
  }

  @Test func aCallGetsTheStricterOfItsPurposeAndItsCallersLimit() {
    func purposes(widest: Purpose) -> [Purpose] {
      [Purpose.unspecified, .care, .browsing, .research].map {
        Gate.purpose(stated: $0, widest: widest)
      }
    }
    #expect(purposes(widest: .care) == [.browsing, .care, .browsing, .research])
    #expect(purposes(widest: .browsing) == [.browsing, .browsing, .browsing, .research])
    #expect(purposes(widest: .research) == [.research, .research, .research, .research])
  }

  @Test func noKeysAreSealedForACollectionWithoutAPermit() async throws {
    let cipher = RowCipher(site: "main", keys: TestImages.keys())
    var row = try await TestObject([TestImages.png()]).rows[0]
    row.facts.collection = "research"
    #expect(throws: PipelineError.self) { try cipher.commit(of: [row]) }
    let permit = try Gate.decide(.init(FileMetadata(), isWithheld: false), for: .research).get()
    row.share(in: "research", permit)
    let sealed = try cipher.commit(of: [row]).rows[0]
    #expect(!sealed.shared.isEmpty)
    #expect(try !cipher.commit(of: [cipher.open(sealed)]).rows[0].shared.isEmpty)
  }
}
