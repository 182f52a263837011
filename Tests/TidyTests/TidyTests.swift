import Foundation
import TestScheduling
import Testing

/// Rules that every file of the repository keeps. CONTRIBUTING.md has the reasons.
@Suite(.computes) struct TidyTests {
  private let code = Repository.sources.filter { $0.language.isCode && !$0.isGenerated }

  private func expectNone(_ problems: [Problem]) {
    guard !problems.isEmpty else { return }
    let list = problems.map(\.description).joined(separator: "\n")
    Issue.record("\(problems.count) places break the rule:\n\(list)")
  }

  @Test func linesFitInAWindow() {
    expectNone(code.flatMap(LayoutRules.longLines))
  }

  @Test func functionsFitOnAScreen() {
    expectNone(code.flatMap(LayoutRules.longFunctions))
  }

  @Test func eachAssignmentIsAStatement() {
    expectNone(code.flatMap(LayoutRules.tupleAssignments))
  }

  @Test func theProductReachesTheMachineThroughItsRuntime() {
    expectNone(code.flatMap(ConcurrencyRules.bypassesOfRuntime))
  }

  /// SwiftPM cannot split a manifest.
  @Test func filesAreShort() {
    expectNone(code.filter { $0.path != "Package.swift" }.flatMap(LayoutRules.longFile))
  }

  @Test func targetsDeclareWhatTheyImportFromLowerLayers() throws {
    let file = try #require(Repository.sources.first { $0.path == "Package.swift" })
    let manifest = Manifest(file)
    #expect(manifest.targets.count > 50, "the test does not understand Package.swift any more")
    expectNone(manifest.problems(in: Repository.sources))
    expectNone(manifest.upwardDependencies)
  }

  /// A door only translates. Daemons with keys seal, and decide by the site's rules.
  @Test(arguments: ["WebServer", "Gateway", "ClusterClient", "CommandLineTool", "SiteClient"])
  func noDoorImportsTheSealsOrTheRules(door: String) throws {
    let manifest = Manifest(try #require(Repository.sources.first { $0.path == "Package.swift" }))
    let target = try #require(manifest.targets.first { $0.name == door })
    #expect(
      Set(target.dependencies).isDisjoint(with: ["ImagePipeline", "SiteRules"]),
      "move what \(door) needs to Cases or SiteClient")
  }

  @Test(arguments: ["sfmedir-kce", "sfmedir-mcs", "sfmedir-scs"])
  func aMessageOfASiteRecompilesNoOtherDaemon(program: String) throws {
    let manifest = Manifest(try #require(Repository.sources.first { $0.path == "Package.swift" }))
    let modules = manifest.reach(of: program)
    #expect(modules.contains("CWire") && modules.isDisjoint(with: ["SiteMessages", "CSiteWire"]))
  }

  @Test func noProgramOfTheArchiveLinksTraining() throws {
    let manifest = Manifest(try #require(Repository.sources.first { $0.path == "Package.swift" }))
    // No layer imports from a later one, so this order leaves Learning to the lab.
    #expect(manifest.layers.suffix(3) == ["Programs", "Learning", "Lab"])
    let learning = Set(manifest.targets.filter { $0.layer == "Learning" }.map(\.name))
    #expect(learning.isSuperset(of: ["Federation", "HashTraining", "LearningMessages"]))
  }

  @Test func everySwiftPackageHasAnExactVersion() throws {
    struct Resolved: Decodable {
      struct Pin: Decodable { let identity: String }
      let pins: [Pin]
    }
    let file = try #require(Repository.sources.first { $0.path == "Package.swift" })
    // Every build writes this file.
    let data = try Data(contentsOf: Repository.root.appending(path: "Package.resolved"))
    let resolved = try JSONDecoder().decode(Resolved.self, from: data).pins.map(\.identity)
    expectNone(Manifest(file).unpinnedPackages(resolved: resolved))
  }

  @Test func documentsReferToWhatExists() {
    let documents = Repository.sources.filter { $0.language == .markdown }
    let rules = DocumentRules(paths: Repository.paths, documents: documents)
    expectNone(documents.flatMap(rules.problems))
    expectNone(Repository.sources.flatMap(rules.documentProblems))
  }

  @Test func everyMethodHasPermissions() throws {
    for schema in Repository.sources where schema.language == .proto {
      let path = PermissionRules.table(of: schema.path)
      let table = try #require(Repository.sources.first { $0.path == path })
      expectNone(PermissionRules.missingMethods(in: [schema], table: table))
    }
  }

  @Test func noLineNamesAFolderOfOneMachine() {
    expectNone(Repository.sources.flatMap(PathRules.machinePaths))
  }

  @Test func backgroundWorkIsAWorker() {
    expectNone(code.flatMap(ConcurrencyRules.endlessLoops))
  }

  @Test func everySuiteIsScheduled() {
    expectNone(code.flatMap(ConcurrencyRules.unscheduledSuites))
  }

  @Test func everyNameIsUsed() {
    expectNone(NameRules.unusedNames(in: Repository.sources))
  }
}
