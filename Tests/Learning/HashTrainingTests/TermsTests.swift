import Base
import Campaigns
import Glibc
import TestScheduling
import Testing

@Suite(.computes) struct TermsTests {
  @Test func optionalKeysHaveDefaults() throws {
    let terms = try CampaignTerms(parsing: smallTerms())
    #expect(terms.digest == sha256(try smallTerms()))
    #expect(terms.endsAtMilliseconds == 4_102_444_800_000)
    #expect(terms.normBound == 16 && terms.vetoLoss == 0.05 && terms.limits.uploadSeconds == 600)
    #expect([0, 6, 7].map(terms.minimumParticipants(accepted:)) == [3, 3, 4])
  }

  @Test func aHeadOfFindingsNeedsItsKindAndHasWordsOnlyForItsClasses() throws {
    func head(_ keys: String) throws -> CampaignTerms.Head? {
      let terms = """
        {"name": "h", "purpose": "p", "contact": "c", "ends": "2099-12-31", "classes": ["a", "b"],
         "weight_cap": 1000, "model_goes_to": "consortium", "hours": 1,
         "head": {"label": "report", "encoder": "0123456789abcdef"\(keys)}}
        """
      return try CampaignTerms(parsing: Array(terms.utf8)).head
    }
    #expect(try head(#", "kind": "head CT", "words": {"b": "cyst"}"#)?.words == ["b": "cyst"])
    for (keys, key) in [
      ("", "head.kind"), (#", "kind": "k", "words": {"c": "x"}"#, "head.words.c"),
    ] {
      let error = #expect(throws: TermsError.self) { try head(keys) }
      #expect(error?.key == key)
    }
  }

  @Test func otherKeysOfAStageAreItsRecipe() throws {
    let changes = """
      "participants": ["mo-1", "north/mo-2"], "aggregation": "trimmed", "trim": 2, "stages": \
      [{"name":
      "adversarial", "rounds": 9, "local_steps": 8, "warm_up": 0.5, "no_flip": true,
      "server_momentum": 0.5, "loss": "central"}]
      """
    let terms = try CampaignTerms(parsing: smallTerms(changes))
    let stage = terms.stages[0]
    #expect(stage.recipe == ["warm_up": "0.5", "no_flip": "true", "loss": "central"])
    #expect(stage.isAdversarial && stage.work == .steps(8) && stage.serverMomentum == 0.5)
    #expect(
      terms.participants == ["mo-1", "north/mo-2"] && terms.minimumParticipants(accepted: 5) == 5)
  }

  @Test(arguments: [
    #"colour "colour": 1"#, #"hours "hours": null"#, #"hours "hours": 0"#, #"name "name": "../a""#,
    #"purpose "purpose": "a\u202Eb""#, #"ends "ends": "2031-02-29""#, #"bits "bits": 12"#,
    #"classes "classes": ["a", "a"]"#, #"classes "classes": ["a", {"name": "b", "number": 1}]"#,
    #"code_space "classes": [{"name": "a", "number": 0}, {"name": "b", "number": 1}]"#,
    #"network.dims[3] "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 4, 0]}"#,
    #"network "network": {"depths": [9, 9, 9, 9], "dims": [4, 4, 4, 4096]}"#,
    #"begins_with "begins_with": -1"#, #"trim "trim": 1"#, #"weight_cap "weight_cap": 67108864"#,
    #"minimum_participants "minimum_participants": 2"#, #"participants "participants": ["a", "a"]"#,
    #"stages "stages": []"#, #"stages[0] "stages": [{"name": "a", "rounds": 1}]"#,
    #"stages[0].class_codes "stages": [{"name": "a", "local_steps": 1, "class_codes": "frozen"}]"#,
  ])
  func anErrorNamesItsKey(keyAndChange: String) throws {
    let key = String(keyAndChange.prefix { $0 != " " })
    let bytes = try smallTerms(String(keyAndChange.dropFirst(key.count)))
    let error = #expect(throws: TermsError.self) {
      try TestSite.plan(CampaignTerms(parsing: bytes))
    }
    #expect(error?.key == key)
  }

  @Test func longTruncatedAndAmbiguousFilesAreRefused() throws {
    let good = try smallTerms()
    let long = good + [UInt8](repeating: 32, count: CampaignTerms.maximumBytes)
    let twice = Array(#"{"hours":1,"#.utf8) + good[1...]
    for bytes in [long, twice, Array(good.dropLast())] {
      #expect(throws: TermsError.self) { try CampaignTerms(parsing: bytes) }
    }
  }

  @Test func thePipeRefusesDamagedFrames() {
    let frames: [([UInt8], TrainerPipeError)] = [
      ([255, 0, 0, 0, 0, 0, 0, 0], .tooLarge), ([0, 0, 0, 0, 0, 0, 0, 5], .tooLarge),
      ([0, 0, 0, 1, 0, 0, 0, 0, 49], .malformed), ([0, 0, 0, 2, 0, 0, 0, 0, 49], .closed),
    ]
    for (frame, error) in frames {
      var ends: [Int32] = [0, 0]
      #expect(pipe(&ends) == 0 && write(ends[1], frame, frame.count) == frame.count)
      // A child of another test may hold the pipe open, so reading must not block.
      _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
      close(ends[1])
      let found = #expect(throws: TrainerPipeError.self) {
        try TrainerReply.read(from: ends[0], maximumBulkBytes: 4)
      }
      #expect(found == error || (error == .closed && found == .failed(code: EAGAIN)))
      close(ends[0])
    }
  }
}
