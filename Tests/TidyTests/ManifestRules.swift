/// Compares `Package.swift` with the imports of each target.
struct Manifest {
  struct Target {
    let name: String
    let line: Int
    let isProgram: Bool
    /// Nil for tests and their doubles, which may import from all layers.
    let layer: String?
    let dependencies: [String]
    /// Folders with the target's files.
    let folders: [String]

    func contains(_ file: SourceFile) -> Bool {
      file.language == .swift && folders.contains { file.path.hasPrefix($0 + "/") }
    }
  }

  /// They come with the toolchain and need no declaration.
  private static let toolchainModules: Set = [
    "Dispatch", "Foundation", "FoundationEssentials", "FoundationXML", "Glibc", "Synchronization",
    "_Concurrency",
    "Testing",
  ]

  let file: SourceFile
  let targets: [Target]
  /// From the top of the manifest.
  let layers: [String]

  init(_ file: SourceFile) {
    self.file = file
    let products = Self.products(in: file.tokens)
    let starts = file.tokens.indices.filter { index in
      ["target", "executableTarget", "testTarget"].contains(file.tokens[index].text)
        && index > 0 && file.tokens[index - 1].isSymbol(".")
        && index + 1 < file.tokens.count && file.tokens[index + 1].isSymbol("(")
    }
    let layerNames = file.tokens.indices.dropFirst(2).filter {
      file.tokens[$0].kind == .string && file.tokens[$0 - 2].text == "layer"
    }
    layers = layerNames.map { file.tokens[$0].text }
    targets = starts.compactMap { start in
      let layer = layerNames.last { $0 < start }.map { file.tokens[$0].text }
      return Self.target(at: start, in: file.tokens, products, layer: layer ?? "")
    }
  }

  /// Dependencies on a layer below, between two roles, and between features.
  var upwardDependencies: [Problem] {
    let layerOf = Dictionary(uniqueKeysWithValues: targets.map { ($0.name, $0.layer) })
    return targets.flatMap { target -> [Problem] in
      guard let own = target.layer.flatMap(layers.firstIndex) else { return [] }
      return target.dependencies.filter { name in
        guard let layer = layerOf[name] else { return false }
        let joinsRoles =
          layer == "Roles" && target.layer == "Roles" && !Self.role(target.name, mayImport: name)
        return joinsRoles || layer.flatMap(layers.firstIndex) ?? .max > own
      }.map { file.problem(target.line, "\(target.name) must not import \($0): move the code up") }
    }
  }

  /// Whether one module of the layer `Roles` may import another. A daemon's wiring imports its core
  /// and its features. A feature imports only the core, and the core no feature.
  static func role(_ module: String, mayImport other: String) -> Bool {
    if other == "Catalogue" { return module == "ImageUser" || module.hasPrefix("User") }
    for daemon in ["Owner", "User"] where other.hasPrefix(daemon) {
      return module == "Image" + daemon || module.hasPrefix(daemon) && other == daemon + "Core"
    }
    return ["MasterCloud": "MasterState", "WebServer": "CPage"][module] == other
  }

  /// Returns all modules that a target imports, directly or through others.
  func reach(of name: String) -> Set<String> {
    var reached: Set<String> = []
    var pending = [name]
    while let next = pending.popLast() {
      let direct = targets.first { $0.name == next }?.dependencies ?? []
      pending += direct.filter { reached.insert($0).inserted }
    }
    return reached
  }

  /// Packages whose version can change without a commit.
  ///
  /// - Parameter resolved: the names of all packages of the build, also the indirect ones.
  func unpinnedPackages(resolved: [String]) -> [Problem] {
    let tokens = file.tokens
    var problems = [Problem]()
    var unlisted = Set(resolved)
    for index in tokens.indices.dropLast(6)
    where tokens[index...].prefix(3).map(\.text) == ["package", "(", "url"] {
      let name = tokens[index + 4].text.split(separator: "/").last?.lowercased() ?? ""
      unlisted.remove(name)
      guard tokens[index + 6].text != "exact" else { continue }
      problems.append(file.problem(tokens[index].line, "\(name) has no fixed version: use exact"))
    }
    return problems + unlisted.sorted().map { file.problem(1, "list \($0) with an exact version") }
  }

  func problems(in sources: [SourceFile]) -> [Problem] {
    targets.flatMap { target -> [Problem] in
      let files = sources.filter(target.contains)
      if !sources.contains(where: { $0.path.hasPrefix(target.folders[0] + "/") }), !target.isProgram
      {
        return [file.problem(target.line, "\(target.folders[0]) has no files")]
      }
      return files.isEmpty ? [] : unused(of: target, files) + undeclared(by: target, files)
    }
  }

  private func unused(of target: Target, _ files: [SourceFile]) -> [Problem] {
    let imported = Set(files.flatMap { Self.imports(in: $0.tokens).map(\.text) })
    // Tests run programs without importing them.
    let programs = Set(targets.filter(\.isProgram).map(\.name))
    return target.dependencies.filter { !imported.contains($0) && !programs.contains($0) }.map {
      file.problem(target.line, "no file of \(target.name) imports \($0): delete the dependency")
    }
  }

  private func undeclared(by target: Target, _ files: [SourceFile]) -> [Problem] {
    let known = Self.toolchainModules.union(
      target.dependencies.map { $0.replacing("-", with: "_") })
    return files.flatMap { file in
      Self.imports(in: file.tokens).filter { !known.contains($0.text) }.map { module in
        file.problem(
          module.line,
          "\(target.name) does not declare \(module.text): add it to the target's dependencies in "
            + "Package.swift")
      }
    }
  }

  /// Names of the modules behind `let NAME = Target.Dependency.product(name: "MODULE", ...)`.
  private static func products(in tokens: [Token]) -> [String: String] {
    var products: [String: String] = [:]
    for index in tokens.indices.dropFirst(9) where tokens[index].text == "name" {
      let before = tokens[(index - 9)..<index].map(\.text)
      guard before[0] == "let", before.suffix(2) == ["product", "("] else { continue }
      products[before[1]] = tokens[index + 2].text
    }
    return products
  }

  private static func target(
    at start: Int, in tokens: [Token], _ products: [String: String], layer: String
  ) -> Target? {
    var arguments: [String: [Token]] = [:]
    var label = ""
    var depth = 0
    for index in tokens.indices[(start + 1)...] {
      let token = tokens[index]
      if token.kind == .symbol, "([".contains(token.text) { depth += 1 }
      if token.kind == .symbol, ")]".contains(token.text) { depth -= 1 }
      if depth == 0 { break }
      if depth == 1, token.kind == .word, tokens[index + 1].isSymbol(":") { label = token.text }
      arguments[label, default: []].append(token)
    }
    func strings(_ label: String) -> [String] {
      (arguments[label] ?? []).filter { $0.kind == .string }.map(\.text)
    }
    guard let name = strings("name").first else { return nil }
    let top = tokens[start].text == "testTarget" ? "Tests" : "Sources"
    let root = strings("path").first ?? "\(top)/\(layer)/\(name)"
    let sources = strings("sources")
    return Target(
      name: name, line: tokens[start].line, isProgram: tokens[start].text == "executableTarget",
      layer: root.hasPrefix("Sources/") ? layer : nil,
      dependencies: (arguments["dependencies"] ?? []).compactMap {
        $0.kind == .string ? $0.text : products[$0.text]
      }, folders: sources.isEmpty ? [root] : sources.map { root + "/" + $0 })
  }

  private static func imports(in tokens: [Token]) -> [Token] {
    let kinds: Set = ["class", "enum", "func", "let", "protocol", "struct", "typealias", "var"]
    return tokens.indices.dropLast().compactMap { index in
      guard tokens[index].kind == .word, tokens[index].text == "import" else { return nil }
      let next = tokens[index + 1]
      return kinds.contains(next.text) && index + 2 < tokens.count ? tokens[index + 2] : next
    }
  }
}
