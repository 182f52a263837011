import Base
import Campaigns
import HashTraining
import TestScheduling
import Testing

/// A site gives no update that would identify its pictures.
@Suite(.computes) struct RoundMinimumTests {
  private static let trained = (0..<300).filter { !TestSite.isHeldOut($0) }

  private func site(_ count: Int, terms: String = "") throws -> TestSite {
    let site = try TestSite(
      Self.trained.prefix(count), terms: terms)
    site.minimum = nil
    return site
  }

  private func files(_ site: TestSite, round: Int) throws -> Set<String> {
    let order = TrainerRound(terms: site.terms, seed: 1, number: round, stage: 0, position: 0)
    guard case .trained(let result) = try site.ask(.train(order), TestSite.firstBytes)?.0 else {
      return []
    }
    return Set(result.files)
  }

  private func expectRefusal(_ site: TestSite, _ text: String) throws {
    #expect(try site.check().obstacle?.contains(text) == true)
    let refusal = #expect(throws: TestSite.Refusal.self) { try site.train(1, at: 0) }
    #expect(refusal?.reason.contains(text) == true)
  }

  @Test(arguments: [(256, 64, 16, 64), (256, 32, 16, 256), (256, 224, 16, 32), (8, 64, 64, 64)])
  func theMinimumFollowsFromTheNetwork(width: Int, side: Int, bits: Int, expected: Int) throws {
    let changes = """
      "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, \(width)]},
      "input_side": \(side), "bits": \(bits)
      """
    let minimum = RoundMinimum(try CampaignTerms(parsing: smallTerms(changes)))
    #expect(minimum.pictures == expected && minimum.patients == 10)
  }

  @Test(arguments: ["secure", "median"]) func tooFewPicturesAreRefused(rule: String) throws {
    try expectRefusal(site(31, terms: #""aggregation": "\#(rule)""#), "31 different pictures")
    #expect(try files(site(32, terms: #""aggregation": "\#(rule)""#), round: 1).count == 32)
  }

  @Test func copiesAndFurtherPicturesOfFewPatientsDoNotCount() throws {
    let patients = Array(Self.trained.prefix(40))
    for (pictures, people, text) in [(6, 40, "6 different pictures"), (40, 9, "of 9 patients")] {
      let site = try self.site(0)
      var manifest = "path,class,group\n"
      for number in 0..<40 {
        try site.write(TestSite.png(number % pictures), to: "\(number).png")
        let name = ["a", "b", "c"][number % 3]
        manifest += "\(number).png,\(name),patient-\(patients[number % people])\n"
      }
      try site.write(Array(manifest.utf8), to: "manifest.csv")
      try expectRefusal(site, text)
    }
  }

  @Test func onlyThePicturesOfTheRoundCount() throws {
    func terms(_ steps: Int) -> String {
      #""stages": [{"name": "clean", "rounds": 4, "local_steps": \#(steps)}]"#
    }
    try expectRefusal(site(100, terms: terms(7)), "times batch must be at least 32")
    let site = try self.site(48, terms: terms(8))
    _ = try site.train(1, at: 0)
    // This round reaches into the next epoch, and meets some pictures twice.
    let refusal = #expect(throws: TestSite.Refusal.self) { try site.train(2, at: 1) }
    #expect(refusal?.reason.contains("would reveal them") == true)
  }

  @Test func twoRoundsNeverDifferByFewPictures() throws {
    let site = try self.site(140)
    let all = Self.trained.prefix(140).map {
      sha256(TestSite.png($0)).hex
    }
    func round(_ number: Int, without excluded: some Sequence<String>) throws -> Set<String> {
      site.restart()
      try site.ask(.exclude(files: Array(excluded)))
      return try files(site, round: number)
    }
    let first = try round(1, without: all.suffix(40))
    #expect(first.count == 100)
    #expect(try round(2, without: all.suffix(39)) == first, "one picture waits")
    let withheld = all[50]
    let third = try round(3, without: [withheld] + Array(all.suffix(40)))
    #expect(!third.contains(withheld) && third.isSubset(of: first) && third.count == 100 - 33)
    #expect(try round(4, without: all.suffix(40)) == third, "no picture returns")
    #expect(try round(5, without: [String]()) == third.union(all.suffix(40)))
  }
}
