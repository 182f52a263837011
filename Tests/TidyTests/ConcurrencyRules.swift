/// Keeps background work in one place, and the tests within the machine's cores.
enum ConcurrencyRules {
  /// Loops of the product that run until their task is cancelled.
  static func endlessLoops(in file: SourceFile) -> [Problem] {
    guard file.path.hasPrefix("Sources/"), !file.path.hasPrefix("Sources/Lab/") else { return [] }
    return file.lines.enumerated().compactMap { index, line in
      let pausesForEver = line.has("while (try? await") && line.has("sleep")
      guard pausesForEver || line.has("while !Task.isCancelled") else { return nil }
      return file.problem(index + 1, "a loop of its own: start a Worker")
    }
  }

  /// Code of the product that reaches the machine without its runtime (docs/design/rpc.md#daemons).
  static func bypassesOfRuntime(in file: SourceFile) -> [Problem] {
    guard file.path.hasPrefix("Sources/"), file.path.hasSuffix(".swift"),
      !machineParts.contains(where: file.path[...].has)
    else { return [] }
    return file.lines.enumerated().compactMap { index, line in
      let words = line.utf8.split { !isPartOfName($0) }.map { String(decoding: $0, as: UTF8.self) }
      let advice = words.lazy.compactMap { replacements[$0] }.first
      guard let advice, !line.drop(while: \.isWhitespace).hasPrefix("//") else { return nil }
      return file.problem(index + 1, "use \(advice)")
    }
  }

  private static func isPartOfName(_ byte: UInt8) -> Bool {
    (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte & ~0x20)
      || byte == UInt8(ascii: ".") || byte == UInt8(ascii: "_")
  }

  /// The runtime itself, and what deals with real sockets, processes and signals.
  private static let machineParts = [
    "/Lab/", "/Base/Runtime/", "/SystemDisk.", "/ExclusiveRename.", "/Signals.", "/Processes/",
    "/EventLoop.", "/TransportFaults.", "/HTTPExchange.", "/ProcessMetrics.", "/ReaderProcess.",
    "/Unsealing.", "/TrainerProcess.", "/sfmedir-trainer/",
  ]

  private static let replacements = [
    "SystemClock": "Runtime.clock", "Task.sleep": "Runtime.clock", "usleep": "Runtime.clock",
    "ContinuousClock": "Instant", "ContinuousClock.now": "Instant",
    "ContinuousClock.Instant": "Instant", "SystemEntropy": "Runtime.entropy",
    "SystemRandomNumberGenerator": "Runtime.random", "SystemDisk": "Runtime.disk",
    "unlink": "Runtime.disk", "rmdir": "Runtime.disk", "fsync": "Runtime.disk",
    "FileManager.default": "Runtime.disk", "DispatchQueue": "BlockingQueue",
    "DispatchQueue.global": "blocking", "startDetachedThread": "BlockingQueue",
    "globalConcurrentExecutor": "compute", "Task.detached": "Task, which inherits the runtime",
  ]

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
