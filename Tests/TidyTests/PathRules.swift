/// Finds paths that exist on one developer's machine only.
enum PathRules {
  private static let homes = ["Users", "home", "root", "work"].map { "/\($0)/" }
  /// People of examples and tests.
  private static let invented: Set = ["anna", "operator"]

  static func machinePaths(in file: SourceFile) -> [Problem] {
    file.lines.enumerated().compactMap { index, line in
      guard line.utf8.contains(UInt8(ascii: "/")),
        homes.contains(where: { isHome($0, in: line) })
      else { return nil }
      return file.problem(
        index + 1, "a path of one machine: make it relative to the repository or a parameter")
    }
  }

  private static func isHome(_ home: String, in line: Substring) -> Bool {
    guard line.has(home), let range = line.firstRange(of: home) else { return false }
    // `cluster/work/` and `https://example.org/home/` are other folders.
    if let before = line[..<range.lowerBound].last,
      before.isLetter || before.isNumber || "/~._-}".contains(before)
    {
      return false
    }
    return !invented.contains(String(line[range.upperBound...].prefix { $0.isLetter }))
  }
}
