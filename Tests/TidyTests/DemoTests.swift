import TestScheduling
import Testing

@Suite(.computes) struct DemoTests {
  /// The guides begin after `make demo`, and start further daemons, as in `dev up --pacs`.
  @Test func theDemoBuildsAllProgramsOfACluster() throws {
    let file = try #require(Repository.sources.first { $0.path == "Package.swift" })
    let programs = Manifest(file).targets.filter { $0.isProgram && $0.layer == "Programs" }
    // The part "demo" names a list that is declared before it.
    let list = file.tokens.drop { $0.kind != .string || $0.text != "demo" }.dropFirst(2).first
    let part = file.tokens.drop { $0.text != list?.text }.prefix { $0.text != "let" }
      .filter { $0.kind == .string }.map(\.text)
    let built = Set(part + part.map { "sfmedir-\($0)" })
    #expect(programs.count > 5, "the test does not understand Package.swift any more")
    #expect(programs.map(\.name).filter { !built.contains($0) } == [])
  }
}
