import Foundation
import TestScheduling
import TestSupport
import Testing

/// Gives handlers to the compiler, as files of a new feature of this package.
@Suite(.calls) struct CompilerTests {
  /// The body of a handler, with a part of the error that it must cause.
  private static let refused: [(body: String, error: String)] = [
    // No listing, count, ranking or read without an access.
    ("_ = try await CatalogueView()", "missing argument"),
    ("_ = try await CatalogueView.file(standingFor: [])", "missing argument"),
    ("_ = try await SeriesRelease(pseudonymised: false)", "missing argument"),
    // No access but the call's own.
    (
      "_ = CaseAccess(access.visibility, AccessTerms(), access.context, in: access.core)",
      inaccessible
    ),
    ("_ = Visibility(ofDaemonFor: .care)", "cannot find 'Visibility'"),
    ("_ = access.restated(AccessTerms(purpose: .care))", "'restated' \(inaccessible)"),
    ("var wider = access; wider.purpose = .care", "get-only"),
    ("_ = UserRouter(Router(), core: access.core)", inaccessible),
    // No access of the daemon's own work.
    ("let _: SiteAccess = access.core.site", "'core' \(inaccessible)"),
    ("_ = { (core: UserCore) in core.site }", "'site' \(inaccessible)"),
    ("_ = { (core: UserCore) in SiteAccess(core: core, store: core.originals) }", inaccessible),
    // No index, keys or masters besides the access.
    ("_ = await access.snapshot.index.whole", "'whole' \(inaccessible)"),
    ("_ = access.store", "'store' \(inaccessible)"),
    ("_ = access.resources.master", "'master' \(inaccessible)"),
    ("_ = { (file: CaseFile) in file.view }", "'view' \(inaccessible)"),
    // No content without the gate's permit.
    ("_ = { (file: FetchedFile) in file.description }", "'description' \(inaccessible)"),
    ("_ = { (file: OpenedFile) in try file.decrypt([]) }", "missing argument"),
    ("_ = { (file: Gate.Case) in Permit(file, isOnlyForCare: false) }", inaccessible),
  ]
  private static let inaccessible = "is inaccessible"

  @Test func aHandlerListsAndReadsThroughItsAccess() async throws {
    let errors = try await errors(inHandlers: [
      """
      let view = try await CatalogueView(current: access)
      let rows = try await view.series(meeting: access.condition(SeriesFilter()), limit: 1)
      let id = try await CatalogueView.file(standingFor: rows[0].entry.central!.seriesID, access)
      _ = try await access.fetch(id, withContent: true).content
      """
    ])
    #expect(errors == [[]])
  }

  @Test func aHandlerThatGoesAroundItsAccessDoesNotCompile() async throws {
    let errors = try await errors(inHandlers: Self.refused.map(\.body))
    for (handler, found) in zip(Self.refused, errors) {
      #expect(found.contains { $0.contains(handler.error) }, "\(handler.body): \(found)")
    }
  }

  /// Type-checks each handler in a file of its own, and returns its errors.
  private func errors(inHandlers bodies: [String]) async throws -> [[String]] {
    let folder = try TemporaryDirectory()
    defer { withExtendedLifetime(folder) {} }
    let paths = bodies.indices.map { folder.path("Handler\($0).swift") }
    for (number, body) in bodies.enumerated() {
      let modules = "Catalogue ImagePipeline Messages RPC SiteMessages SiteRules UserCore"
      let source = """
        \(modules.split(separator: " ").map { "import \($0)" }.joined(separator: "\n"))

        struct Feature\(number): UserFeature {
          func register(on router: inout UserRouter) {
            router.unary(ImageUserMethods.completeID) { try await handle($0, $1) }
          }

          func handle(_: CompletionRequest, _ access: CaseAccess) async throws -> CompletionReply {
            \(body)
            return CompletionReply()
          }
        }
        """
      try source.write(toFile: paths[number], atomically: false, encoding: .utf8)
    }
    let (compiler, arguments) = try Self.compiler()
    let outcome = try await runProgram(compiler, arguments + paths)
    let output = String(decoding: outcome.errors, as: UTF8.self)
    let lines = output.split(separator: "\n").map(String.init).filter { $0.contains("error: ") }
    let errors = paths.map { path in lines.filter { $0.hasPrefix(path + ":") } }
    try #require((outcome.status == 0) == errors.allSatisfy(\.isEmpty), "\(output)")
    return errors
  }

  /// Returns the compiler of this build, and the arguments with which it sees the built modules as
  /// a module of this package does.
  private static func compiler() throws -> (path: String, arguments: [String]) {
    struct Build: Decodable {
      struct Command: Decodable {
        let moduleName: String
        let executable: String
        let importPath: String
        let otherArguments: [String]
      }
      let swiftCommands: [String: Command]
    }
    let description = URL(filePath: try #require(productsFolder()) + "/description.json")
    let build = try JSONDecoder().decode(Build.self, from: Data(contentsOf: description))
    let core = try #require(build.swiftCommands.values.first { $0.moduleName == "UserCore" })
    let kept = ["-Xcc", "-module-cache-path", "-package-name", "-swift-version", "-target"]
    let options = zip(core.otherArguments, core.otherArguments.dropFirst())
      .filter { kept.contains($0.0) }.flatMap { [$0, $1] }
    let own = ["-typecheck", "-wmo", "-parse-as-library", "-module-name", "NewFeature"]
    return (core.executable, own + ["-diagnostic-style", "llvm", "-I", core.importPath] + options)
  }
}
