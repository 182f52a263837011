import Foundation

/// The presence of an image, which is absent at first.
///
/// An upload that finds the image counts as one that stores it: a repeated attempt may find what an
/// earlier one has stored.
public struct PresenceModel: SequentialModel {
  public enum Input: String, Hashable, Sendable, Codable {
    case upload, remove, read
  }

  public enum Output: String, Hashable, Sendable, Codable {
    /// Result of an upload.
    case stored
    /// Result of a removal that found the image.
    case removed
    /// Result of a removal or a read that found no image.
    case absent
    /// Result of a read.
    case found
    /// Result of a read that returned other bytes than were stored. No history allows that.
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
  /// One operation. Times are nanoseconds of the same clock.
  public struct Line: Codable, Sendable, Equatable {
    public var image: String
    public var client: UInt64
    public var input: PresenceModel.Input
    /// Nil if the outcome is unknown.
    public var output: PresenceModel.Output?
    public var invoked: UInt64
    public var completed: UInt64
  }

  public struct BadLine: Error, CustomStringConvertible {
    public let number: Int
    public let problem: String
    public var description: String { "line \(number): \(problem)" }
  }

  public enum Verdict: String, Sendable, Codable {
    case linearizable, violated, undecided
  }

  public struct Finding: Sendable, Codable {
    public var image: String
    public var operations: Int
    public var unknown: Int
    public var verdict: Verdict
    /// For a violation: the operations that no order explains.
    public var unplaced: [Line]
  }

  public private(set) var lines: [Line] = []

  init(lines: [Line]) { self.lines = lines }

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

  /// Checks each image separately. The results are sorted by name.
  /// - Parameter repeats: whether clients repeat attempts, so that a call may take effect twice
  ///   before its answer.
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
          (attempt.output, attempt.isOptional) = (nil, true)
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
