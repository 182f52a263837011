import Foundation

/// The rules for which answers the uploads, removals and reads of one file may get if they run one
/// after another. Checks of linearizability compare recorded operations with these rules. The state
/// is whether the file is present; at first it is absent.
///
/// An upload gets the same answer whether or not the file was present, because a retry may find
/// what its first attempt has stored.
public struct PresenceModel: SequentialModel {
  /// An operation of a client on one file.
  public enum Input: String, Hashable, Sendable, Codable {
    case upload, remove, read
  }

  /// The answer that a client got to an upload, a removal or a read.
  public enum Output: String, Hashable, Sendable, Codable {
    /// The answer to an upload, whether the file was new or already present.
    case stored
    /// The answer to a removal that found the file.
    case removed
    /// The answer to a removal or a read that did not find the file.
    case absent
    /// The answer to a read that returned the stored bytes.
    case found
    /// The answer to a read that returned other bytes than were stored. A history with this answer
    /// is never linearizable.
    case altered
  }

  let initial = false

  func apply(_ input: Input, _ output: Output?, to state: Bool) -> Bool? {
    switch (input, output) {
    case (.upload, .stored?): true
    case (.remove, .removed?): state ? false : nil
    case (.remove, .absent?), (.read, .absent?): state ? nil : false
    case (.read, .found?): state ? true : nil
    // An operation without an answer is only tried if it changes the state, which keeps the search
    // small.
    case (.upload, nil): state ? nil : true
    case (.remove, nil): state ? false : nil
    default: nil
    }
  }
}

/// The operations of a real cluster's clients, as `cluster/chaos` records them: one JSON object in
/// each line.
public struct PresenceHistory: Sendable {
  /// One upload, removal or read in a recorded history. Its times are nanoseconds of a clock that
  /// all clients share.
  public struct Line: Codable, Sendable, Equatable {
    public var image: String
    public var client: UInt64
    public var input: PresenceModel.Input
    /// The answer that the client got, or nil if the outcome of the operation is unknown.
    public var output: PresenceModel.Output?
    public var invoked: UInt64
    public var completed: UInt64
  }

  /// The error for a line of a history that cannot be parsed. Lines are numbered from 1.
  public struct BadLine: Error, CustomStringConvertible {
    public let number: Int
    public let problem: String
    public var description: String { "line \(number): \(problem)" }
  }

  /// The result of a check for linearizability. It is `undecided` if the search has exceeded its
  /// maximum number of steps.
  public enum Verdict: String, Sendable, Codable {
    case linearizable, violated, undecided
  }

  /// The result of checking the operations on one file for linearizability.
  public struct Finding: Sendable, Codable {
    public var image: String
    public var operations: Int
    /// The number of uploads and removals of one file whose outcome the client never learned.
    public var unknown: Int
    public var verdict: Verdict
    /// The clients' operations on one file whose answers no sequential order of the operations
    /// explains. The list is empty unless the check has found that the history is not linearizable.
    public var unplaced: [Line]
  }

  public private(set) var lines: [Line] = []

  init(lines: [Line]) { self.lines = lines }

  /// Parses a history with one JSON object in each line, and skips empty lines. Throws for the
  /// first invalid line.
  public init(parsing text: String) throws(BadLine) {
    let decoder = JSONDecoder()
    for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
    where !line.isEmpty {
      do {
        let line = try decoder.decode(Line.self, from: Data(line.utf8))
        guard line.output == nil || line.invoked <= line.completed else {
          throw BadLine(number: index + 1, problem: "it completes before it is invoked")
        }
        lines.append(line)
      } catch let problem as BadLine {
        throw problem
      } catch {
        throw BadLine(number: index + 1, problem: "\(error)")
      }
    }
  }

  /// Checks the operations on each file for linearizability, and returns one finding for each file,
  /// sorted by name.
  ///
  /// - Parameters:
  ///   - repeats: whether clients retry, so that an upload or a removal may take effect twice
  ///     before its answer.
  ///   - maximumSteps: the limit for the search for a valid order of one file's operations. If the
  ///     search needs more steps, the verdict is `undecided`.
  public func check(repeats: Bool = false, maximumSteps: Int = 5_000_000) -> [Finding] {
    Dictionary(grouping: lines, by: \.image).sorted { $0.key < $1.key }.map { image, lines in
      // A read without an answer does not matter.
      let lines = lines.filter { $0.output != nil || $0.input != .read }
      var calls = lines.map {
        Operation<PresenceModel.Input, PresenceModel.Output>(
          client: $0.client, input: $0.input, output: $0.output, invoked: $0.invoked,
          completed: $0.completed)
      }
      if repeats {
        calls += calls.compactMap { call in
          guard call.output != nil, call.input != .read else { return nil }
          var attempt = call
          attempt.output = nil
          attempt.isOptional = true
          return attempt
        }
      }
      var finding = Finding(
        image: image, operations: lines.count, unknown: lines.count { $0.output == nil },
        verdict: .linearizable, unplaced: [])
      let checker = LinearizabilityChecker(model: PresenceModel(), maximumSteps: maximumSteps)
      switch checker.check(calls) {
      case .linearizable: break
      case .undecided: finding.verdict = .undecided
      case .violated(let unplaced):
        finding.verdict = .violated
        finding.unplaced = unplaced.map { lines[$0] }
      }
      return finding
    }
  }
}
