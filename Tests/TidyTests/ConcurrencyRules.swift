/// Keeps background work in one place, and the tests within the machine's cores.
enum ConcurrencyRules {
  /// Loops of the product that run until their task is cancelled.
  static func endlessLoops(in file: SourceFile) -> [Problem] {
    guard file.path.hasPrefix("Sources/"), !file.path.hasPrefix("Sources/Lab/") else { return [] }
    return file.lines.enumerated().compactMap { index, line in
      let pausesForEver = line.contains("while (try? await") && line.contains("sleep")
      guard pausesForEver || line.contains("while !Task.isCancelled") else { return nil }
      return file.problem(index + 1, "a loop of its own: start a Worker")
    }
  }

  static func unscheduledSuites(in file: SourceFile) -> [Problem] {
    guard file.path.hasPrefix("Tests/") else { return [] }
    return file.lines.enumerated().compactMap { index, line in
      guard line.hasPrefix("@Suite") else { return nil }
      // The traits may begin on the next line.
      let traits = file.lines[index...].prefix(2).joined()
      guard !traits.contains(".calls"), !traits.contains(".computes") else { return nil }
      return file.problem(index + 1, "give the suite the trait .calls or .computes")
    }
  }
}
