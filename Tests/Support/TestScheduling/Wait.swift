import Base
import Glibc
import Testing

/// Something that a test waits for. If the wait does not ``end()`` in time, the test fails with its
/// description and is cancelled.
public final class Wait: Sendable {
  /// For events within this process.
  public static let standardLimit = Duration.seconds(120)
  /// For programs and clusters.
  public static let programLimit = Duration.seconds(300)

  @TaskLocal private static var ofTest: Locked<[Wait]>?

  private let what: String?
  private let limit: Duration
  private let location: SourceLocation
  private let start = ContinuousClock.now
  private let open = Wait.ofTest

  /// - Parameter what: nil quotes the statement at `location`.
  public init(
    for what: String? = nil, limit: Duration = standardLimit,
    at location: SourceLocation = #_sourceLocation
  ) {
    self.what = what
    self.limit = limit
    self.location = location
    open?.withLock { $0.append(self) }
  }

  public func end() { open?.withLock { $0.removeAll { $0 === self } } }

  /// Runs a test, and watches the waits of all its tasks. ``Schedule`` does this for every test.
  public static func watching(_ test: @Sendable () async throws -> Void) async throws {
    let waits = Locked<[Wait]>([])
    try await withoutActuallyEscaping(test) { test in
      try await withThrowingTaskGroup(of: Wait?.self) { group in
        defer { group.cancelAll() }
        group.addTask {
          try await $ofTest.withValue(waits, operation: test)
          return nil
        }
        group.addTask { try await firstOverdue(of: waits) }
        guard let late = try await group.next() ?? nil else { return }
        let message = await blocking { "waited \(late.limit) for \(late.what ?? late.statement)" }
        Issue.record("\(message)", sourceLocation: late.location)
        group.cancelAll()
        // A blocked thread ignores the cancellation, and the run would never end.
        let lastResort = Task {
          try await Task.sleep(for: standardLimit)
          fflush(nil)
          fatalError("\(late.location): \(message), and the test cannot be cancelled")
        }
        _ = await group.nextResult()
        lastResort.cancel()
      }
    }
  }

  private static func firstOverdue(of waits: Locked<[Wait]>) async throws -> Wait {
    while true {
      try await Task.sleep(for: .seconds(1))
      if let late = waits.withLock({ $0.last { $0.start + $0.limit < .now } }) { return late }
    }
  }

  /// The source text at the location, up to the end of its closure.
  private var statement: String {
    let file = (try? SystemDisk().read(location.filePath, maximumBytes: 1 << 20)) ?? []
    let lines = String(decoding: file, as: UTF8.self)
      .split(separator: "\n", omittingEmptySubsequences: false)
    var text = ""
    for line in lines.dropFirst(location.line - 1).prefix(8) {
      text += " " + line.drop { $0 == " " }
      if text.count(where: { $0 == "{" }) <= text.count(where: { $0 == "}" }) { break }
    }
    return "`\(text.dropFirst())`"
  }
}

/// Checks a condition until it is true, as a ``Wait``.
///
/// - Parameter longestPause: between two checks. The first checks follow each other at once.
public func eventually(
  _ what: String? = nil, limit: Duration = Wait.standardLimit,
  longestPause: Duration = .milliseconds(5), at location: SourceLocation = #_sourceLocation,
  isolation: isolated (any Actor)? = #isolation, _ condition: () async throws -> Bool
) async rethrows {
  let wait = Wait(for: what, limit: limit, at: location)
  defer { wait.end() }
  let start = ContinuousClock.now
  while try await !condition(), !Task.isCancelled {
    try? await Task.sleep(for: min(longestPause, (.now - start) / 4))
  }
}
