import TestScheduling
import Testing

/// The rules themselves, on small files that break them.
@Suite(.computes) struct RuleTests {
  private func file(_ path: String, _ text: String) throws -> SourceFile {
    SourceFile(path, text, try #require(Language(path: path)))
  }

  @Test func aLineHasAtMost100ColumnsAlsoInComments() throws {
    let fits = "// " + String(repeating: "ä", count: 97)
    let problems = LayoutRules.longLines(in: try file("a.swift", "\(fits)\n\(fits)b\n"))
    #expect(problems.map(\.line) == [2])
  }

  @Test func aTupleLiteralIsNotAssignedToATuplePattern() throws {
    let text = """
      let (a, b) = (1, 2)
      state.withLock { ($0.a, $0.b) = (f(1), [2]) }
      var (a, b): (Int, Int) = try await (f(), g())
      case .some(let c): (a, b) = (c, c)
      let (a, b) = f(1, 2)
      let (a, b) = (c + d[1, 2]).quotientAndRemainder(dividingBy: 8)
      var pair: (a: Int, b: Int) = (1, 2)
      if (a, b) == (1, 2) { print("(a, b) = (1, 2)") }
      """
    let problems = LayoutRules.tupleAssignments(in: try file("a.swift", text))
    #expect(problems.map(\.line) == [1, 2, 3, 4])
  }

  @Test func onlyWorkersLoopUntilTheyAreCancelled() throws {
    let text = """
      while !Task.isCancelled {}
      while cursor < end, !Task.isCancelled {}
      while (try? await clock.sleep(for: pause)) != nil {}
      """
    let product = ConcurrencyRules.endlessLoops(in: try file("Sources/Roles/a.swift", text))
    #expect(product.map(\.line) == [1, 3])
    #expect(ConcurrencyRules.endlessLoops(in: try file("Sources/Lab/a.swift", text)).isEmpty)
  }

  @Test func rolesDoNotBypassTheRuntime() throws {
    let text = "try await Task.sleep(for: pause)\n// SystemDisk\nRuntime.disk\nfsync(file)\n"
    let role = ConcurrencyRules.bypassesOfRuntime(in: try file("Sources/Roles/a.swift", text))
    #expect(role.map(\.line) == [1, 4])
    #expect(ConcurrencyRules.bypassesOfRuntime(in: try file("Sources/Lab/a.swift", text)).isEmpty)
  }

  @Test func aSuiteSaysWhetherItCallsOrComputes() throws {
    let text = "@Suite(\n.calls) struct A {}\n@Suite(.serialized) struct B {}\n"
    #expect(ConcurrencyRules.unscheduledSuites(in: try file("Tests/a.swift", text)).count == 1)
  }

  @Test func aFileHasAtMost500Lines() throws {
    let fits = String(repeating: "a\n", count: 500)
    #expect(LayoutRules.longFile(try file("a.sh", fits)).isEmpty)
    #expect(LayoutRules.longFile(try file("a.sh", fits + "a\n")).count == 1)
  }

  /// Each function has 70 lines, and one more with another statement.
  @Test(arguments: [
    (
      "a.swift", "protocol P { func a() }\nfunc f(\n  _ g: () -> Void = {}\n) {\n", "  a(\"}\")\n",
      66, "}\n"
    ),
    ("a.swift", "init(a: Int) {\n", "  // }\n", 68, "}\n"),
    ("a.c", "#define A(b) {\nint f(int a) {\n", "  if (a) { b('}'); }\n", 68, "}\n"),
    ("a.cpp", "extern \"C\" {\nint f(int a) {\n", "  /* } */ b();\n", 68, "}\n}\n"),
    ("a.py", "def f(\n    a,\n):\n", "    b()\n", 67, "\nc()\n"),
  ])
  func aFunctionHasAtMost70Lines(
    path: String, start: String, statement: String, count: Int, end: String
  ) throws {
    func problems(_ count: Int) throws -> [Problem] {
      let body = String(repeating: statement, count: count)
      return LayoutRules.longFunctions(in: try file(path, start + body + end))
    }
    #expect(try problems(count).isEmpty)
    #expect(try problems(count + 1).count == 1)
  }

  @Test func aTargetDeclaresExactlyWhatItImports() throws {
    let manifest = Manifest(
      try file(
        "Package.swift",
        """
        let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
        package.targets += layer("Core", [
          .target(name: "A", dependencies: ["B", "C", logging]),
          .testTarget(name: "ATests", dependencies: ["A", "program"], path: "Tests/Other"),
          .executableTarget(name: "program"),
        ])
        """))
    let sources = [
      try file(
        "Sources/Core/A/a.swift", "internal import struct B.Type\nimport Foundation\n// import C"),
      try file("Tests/Other/a.swift", "@testable import A\nimport B"),
    ]
    #expect(
      manifest.problems(in: sources) == [
        manifest.file.problem(3, "no file of A imports C: delete the dependency"),
        manifest.file.problem(3, "no file of A imports Logging: delete the dependency"),
        sources[1].problem(
          2,
          "ATests does not declare B: add it to the target's dependencies in Package.swift"),
      ])
  }

  @Test func aRangeOfVersionsAndAnUnlistedPackageAreRefused() throws {
    let text = """
      .package(url: "https://example.org/A", exact: "1.0.0"),
      .package(url: "https://example.org/b", from: "1.0.0"),
      .package(url: "https://example.org/c", "1.0.0"..<"2.0.0"),
      """
    let problems = Manifest(try file("Package.swift", text))
      .unpinnedPackages(resolved: ["a", "b", "c", "d"])
    #expect(problems.map(\.line) == [2, 3, 1])
    #expect(problems.last?.text == "list d with an exact version")
  }

  @Test func aLayerImportsOnlyFromLowerLayersAndRolesNeverEachOther() throws {
    let manifest = Manifest(
      try file(
        "Package.swift",
        """
        layer("Core", [.target(name: "A", dependencies: ["B"]), .target(name: "D")])
        layer("Roles", [.target(name: "B", dependencies: ["A", "C"]), .target(name: "C")])
        layer("Lab", [.target(name: "E", dependencies: ["B", "C", "D"])])
        """))
    #expect(
      manifest.upwardDependencies.map(\.text) == [
        "A must not import B: move the code up", "B must not import C: move the code up",
      ])
  }

  @Test func featuresImportOnlyTheirCore() throws {
    let manifest = Manifest(
      try file(
        "Package.swift",
        """
        layer("Roles", [
          .target(name: "OwnerCore", dependencies: ["OwnerPixels"]),
          .target(name: "OwnerPixels", dependencies: ["OwnerCore", "OwnerReview", "UserCore"]),
          .target(name: "OwnerReview", dependencies: ["OwnerCore", "ImageOwner"]),
          .target(name: "UserCore"),
          .target(name: "ImageOwner", dependencies: ["OwnerCore", "OwnerPixels", "OwnerReview"])])
        """))
    #expect(
      manifest.upwardDependencies.map { $0.text.prefix { $0 != ":" } } == [
        "OwnerCore must not import OwnerPixels", "OwnerPixels must not import OwnerReview",
        "OwnerPixels must not import UserCore", "OwnerReview must not import ImageOwner",
      ])
  }

  @Test func documentsNameFilesAndHeadingsThatExist() throws {
    // This file itself must not name documents that do not exist.
    let docs = "docs"
    let document = try file(
      "\(docs)/a.md",
      """
      # One thing, and more
      [good](#one-thing-and-more) [good](../Sources/A/a.swift) [good](https://example.org/a)
      `Sources/A/a.swift`, `a.swift`, `Sources/A/`, `Sources/NAME/b.swift`, `/etc/a.toml`, `x.toml`
      [bad](#two) [bad](b.md)
      `Sources/B/a.swift`, `b.swift`
      ```
      [ignored](b.md)
      ```
      """)
    let source = try file("Sources/A/a.swift", "// \(docs)/a.md has more, \(docs)/b.md too.")
    let rules = DocumentRules(paths: [document.path, source.path], documents: [document])
    #expect(rules.problems(in: document).map(\.line) == [4, 4, 5, 5])
    #expect(rules.documentProblems(in: source).count == 1)
    let ending = try file("Sources/A/b.swift", "// See \(docs)/a.md#gone.\n// See \(docs)/a.md.")
    #expect(rules.documentProblems(in: ending).map(\.line) == [1])
  }

  @Test func eachMethodOfASchemaHasALineInTheTable() throws {
    let schema = try file(
      "Protos/a.proto",
      "service Store {\n  rpc PutObject(A) returns (B);\n  rpc Get(A) returns (B);\n}")
    let table = try file("table.swift", "[StoreMethods.putObject.name: [.user]]")
    let problems = PermissionRules.missingMethods(in: [schema], table: table)
    #expect(problems.map(\.line) == [3])
  }

  @Test func pathsOfOneMachineAreFound() throws {
    let home = "/home"
    let text = """
      cd \(home)/maria/project
      cd \(home)/anna/pictures
      https://example.org\(home)/maria
      open('\(home)/maria/a')
      """
    let problems = PathRules.machinePaths(in: try file("a.sh", text))
    #expect(problems.map(\.line) == [1, 4])
  }

  @Test func aNameThatOccursOnlyInItsDeclarationIsUnused() throws {
    let sources = [
      try file(
        "Sources/A/a.swift",
        """
        public struct Used { public func unused() {} }
        // unused() is only mentioned here.
        @main struct Program { let text = "\\(Used.self)" }
        """),
      try file("Tests/A/a.swift", "print(Program().text)"),
    ]
    #expect(
      NameRules.unusedNames(in: sources) == [
        sources[0].problem(1, "nothing uses unused: delete it, or use it")
      ])
  }
}
