/// Finds names that nothing uses.
enum NameRules {
  /// The standard library and packages call these through their protocols.
  private static let exempt: Set = [
    "customMirror", "debugDescription", "decrement", "defaultCompletionKind", "destroyCounter",
    "allValueStrings", "defaultExecutor", "defaultValueDescription", "makeAsyncIterator",
    "unownedExecutor", "appendLiteral", "appendInterpolation",
  ]

  private struct Declaration {
    let file: SourceFile
    let name: Token
  }

  /// Counts each word of all sources once. A name that occurs only where it is declared is unused.
  static func unusedNames(in sources: [SourceFile]) -> [Problem] {
    var counts: [String: Int] = [:]
    for file in sources {
      for token in file.tokens where token.kind == .word { counts[token.text, default: 0] += 1 }
    }
    let declarations = sources.filter {
      $0.language == .swift && !$0.isGenerated && $0.path.hasPrefix("Sources/")
    }
    .flatMap { file in names(in: file.tokens).map { Declaration(file: file, name: $0) } }
    let declared = Dictionary(grouping: declarations, by: \.name.text)
    return declarations.compactMap { declaration in
      let name = declaration.name.text
      guard counts[name] == declared[name]?.count, !exempt.contains(name) else { return nil }
      return declaration.file.problem(
        declaration.name.line, "nothing uses \(name): delete it, or use it")
    }
  }

  private static func names(in tokens: [Token]) -> [Token] {
    let keywords: Set = [
      "actor", "class", "enum", "func", "let", "protocol", "struct", "typealias", "var",
    ]
    return tokens.indices.dropLast().compactMap { index in
      // The system calls what `@main` marks, and C what `@_cdecl` marks.
      let isMain =
        index > 0 && tokens[index - 1].text == "main"
        || tokens[..<index].suffix(5).contains { $0.text == "_cdecl" }
      return tokens[index].kind == .word && keywords.contains(tokens[index].text) && !isMain
        && tokens[index + 1].kind == .word ? tokens[index + 1] : nil
    }
  }
}
