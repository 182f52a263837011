/// Limits that keep a file readable in one sitting.
enum LayoutRules {
  static let maximumColumns = 100
  static let maximumFunctionLines = 70
  static let maximumFileLines = 500

  static func longLines(in file: SourceFile) -> [Problem] {
    file.lines.enumerated().compactMap { index, line in
      // Bytes are quick to count and never fewer than characters.
      guard line.utf8.count > maximumColumns, line.count > maximumColumns else { return nil }
      return file.problem(
        index + 1, "\(line.count) columns: break the line, at most \(maximumColumns)")
    }
  }

  static func longFile(_ file: SourceFile) -> [Problem] {
    guard file.lines.count > maximumFileLines else { return [] }
    return [
      file.problem(
        file.lines.count, "\(file.lines.count) lines: split the file, at most \(maximumFileLines)")
    ]
  }

  static func longFunctions(in file: SourceFile) -> [Problem] {
    let functions =
      switch file.language {
      case .swift: swiftFunctions(in: file.tokens)
      case .c: cFunctions(in: file.tokens)
      case .python: pythonFunctions(in: file.lines)
      default: [Function]()
      }
    return functions.compactMap { function in
      guard function.lines.count > maximumFunctionLines else { return nil }
      return file.problem(
        function.lines.lowerBound,
        "\(function.name) has \(function.lines.count) lines: split it, at most "
          + "\(maximumFunctionLines)")
    }
  }

  /// Finds tuple literals that are assigned to tuple patterns, as in `(a, b) = (x, y)`.
  static func tupleAssignments(in file: SourceFile) -> [Problem] {
    guard file.language == .swift else { return [] }
    let tokens = file.tokens
    return tokens.indices.compactMap { start -> Problem? in
      guard let end = tupleEnd(start, in: tokens), !isTypeOfVariable(start, in: tokens),
        end + 1 < tokens.count, tokens[end + 1].isSymbol("="),
        let value = tokens[(end + 2)...].firstIndex(where: { !["try", "await"].contains($0.text) }),
        tupleEnd(value, in: tokens) != nil
      else { return nil }
      return file.problem(
        tokens[start].line, "a tuple assigns several values: write one statement for each")
    }
  }

  /// The index of the end of the tuple that begins at `start`, or nil if none begins there.
  private static func tupleEnd(_ start: Int, in tokens: [Token]) -> Int? {
    guard tokens[start].isSymbol("(") else { return nil }
    var depth = 0
    var hasComma = false
    for index in start..<tokens.count where tokens[index].kind == .symbol {
      switch tokens[index].text {
      case "(", "[", "{": depth += 1
      case ")", "]", "}": depth -= 1
      case "," where depth == 1: hasComma = true
      default: break
      }
      if depth == 0 { return hasComma ? index : nil }
    }
    return nil
  }

  /// Whether the token at `start` follows `let name:` or `var name:`.
  private static func isTypeOfVariable(_ start: Int, in tokens: [Token]) -> Bool {
    guard start >= 3, tokens[start - 1].isSymbol(":") else { return false }
    return ["let", "var"].contains(tokens[start - 3].text)
  }

  private struct Function {
    let name: String
    /// From the signature to the end of the body.
    let lines: ClosedRange<Int>
  }

  private static func swiftFunctions(in tokens: [Token]) -> [Function] {
    let keywords: Set = ["func", "init", "deinit", "subscript"]
    return tokens.indices.compactMap { start in
      let token = tokens[start]
      guard token.kind == .word, keywords.contains(token.text) else { return nil }
      // `super.init(`, `.init(` are calls.
      if start > 0, tokens[start - 1].isSymbol(".") { return nil }
      guard let body = swiftBody(after: start, in: tokens), let end = closing(body, in: tokens)
      else { return nil }
      return Function(
        name: token.text == "func" ? tokens[start + 1].text : token.text,
        lines: token.line...tokens[end].line)
    }
  }

  /// Requirements of protocols have no body: the next declaration or the protocol's end follows.
  private static func swiftBody(after start: Int, in tokens: [Token]) -> Int? {
    let declarations: Set = [
      "associatedtype", "case", "func", "init", "let", "mutating", "static", "subscript", "var",
    ]
    var index = start + 1
    while index < tokens.count {
      let token = tokens[index]
      if token.isSymbol("{") { return index }
      if token.isSymbol("}") || token.kind == .word && declarations.contains(token.text) {
        return nil
      }
      if token.isSymbol("("), let end = closing(index, in: tokens) { index = end }
      index += 1
    }
    return nil
  }

  /// A brace after a parameter list opens a function, unless the list belongs to a statement.
  private static func cFunctions(in tokens: [Token]) -> [Function] {
    let statements: Set = ["catch", "for", "if", "switch", "while"]
    var functions: [Function] = []
    var lists: [Int] = []
    var name: Token?
    var index = 0
    while index < tokens.count {
      let token = tokens[index]
      if token.isSymbol("(") { lists.append(index) }
      if token.isSymbol(")"), let list = lists.popLast(), lists.isEmpty {
        name = list > 0 && tokens[list - 1].kind == .word ? tokens[list - 1] : nil
      }
      if token.isSymbol(";") || token.isSymbol("}") { name = nil }
      if token.isSymbol("{"), let function = name, !statements.contains(function.text),
        let end = closing(index, in: tokens)
      {
        functions.append(Function(name: function.text, lines: function.line...tokens[end].line))
        name = nil
        index = end
      }
      index += 1
    }
    return functions
  }

  /// The index of the bracket that closes the one at `start`.
  private static func closing(_ start: Int, in tokens: [Token]) -> Int? {
    let open = tokens[start].text
    let close = open == "(" ? ")" : "}"
    var depth = 0
    for index in start..<tokens.count where tokens[index].kind == .symbol {
      if tokens[index].text == open { depth += 1 }
      if tokens[index].text == close { depth -= 1 }
      if depth == 0 { return index }
    }
    return nil
  }

  private static func pythonFunctions(in lines: [Substring]) -> [Function] {
    let indents = lines.map { line in
      line.allSatisfy(\.isWhitespace) ? nil : line.prefix { $0 == " " }.count
    }
    return lines.indices.compactMap { start -> Function? in
      guard lines[start].has("def") else { return nil }
      let words = lines[start].split { !($0.isLetter || $0.isNumber || $0 == "_") }
      guard let keyword = words.firstIndex(of: "def"), keyword < 2, words.count > keyword + 1,
        keyword == 0 || words[0] == "async", let indent = indents[start]
      else { return nil }
      var end = start
      for index in (start + 1)..<max(lines.count, start + 1) {
        guard let next = indents[index] else { continue }
        // A parameter list over several lines ends at the indent of `def`.
        guard next > indent || lines[index].dropFirst(next).hasPrefix(")") else { break }
        end = index
      }
      return Function(name: String(words[keyword + 1]), lines: start + 1...end + 1)
    }
  }
}
