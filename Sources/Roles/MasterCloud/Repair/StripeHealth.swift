import Base
import MasterState
import Messages
import Shadows

/// The health of an object with fewer than r whole shadows, stripe by stripe: which files are lost,
/// and what repair can do for the others.
struct StripeHealth: Sendable, Equatable {
  /// What is known about a shadow that is not whole.
  enum Knowledge: Sendable, Equatable {
    /// Its slave does not answer, and may have stripes that no other slave has.
    case unknown
    /// An operator has declared its slave lost, but the slave still answers.
    case mayBeRead
    /// Its good stripes are known, or an operator has given it up.
    case damaged
    /// Its only fault are the holes that repair has left.
    case holed(mustMove: Bool)
  }

  /// What repair does with a faulty shadow.
  enum Mend: Sendable, Equatable {
    /// Write the shadow again, with holes in these lost stripes.
    case write(holes: [Range<Int>])
    /// Leave the shadow as it is: its bytes may still be needed for a lost file.
    case wait
    /// The shadow is as good as it can be.
    case accept
  }

  private struct File: Sendable, Equatable {
    let id: [UInt8]
    let parts: [Range<Int>]
  }

  private let coverage: StripeCoverage
  private let knowledge: [UInt32: Knowledge]
  /// The files that are neither removed nor replaced. Only their loss counts.
  private let files: [File]

  /// Creates the health of an object.
  ///
  /// - Parameter coverage: the stripes that can be read now.
  init(
    _ coverage: StripeCoverage, knowledge: [UInt32: Knowledge], files: [ObjectFile],
    of object: StoredObject, _ layout: StripeLayout
  ) {
    self.coverage = coverage
    self.knowledge = knowledge
    self.files = files.filter(\.isVisible).map { file in
      let parts = object.parts(ofFile: file.number)
      return File(
        id: file.fileID, parts: [parts.description, parts.content].map(layout.stripes(ofPart:)))
    }
  }

  /// How many further losses the files survive. If negative, this many good shadows are missing.
  var margin: Int {
    let lost = coverage.runs.filter { $0.isLost && !files(in: [$0.stripes]).isEmpty }
    return lost.map(\.margin).min() ?? marginOfRest ?? 0
  }

  /// How many further losses the stripes survive that are not lost; nil if all are.
  var marginOfRest: Int? { coverage.runs.filter { !$0.isLost }.map(\.margin).min() }

  /// Returns the ids of the files that cannot be restored, even if these shadows become readable.
  func lostFiles(evenWith others: some Sequence<UInt32>) -> [[UInt8]] {
    var coverage = coverage
    for index in others { coverage.add([coverage.stripes], of: Int(index)) }
    return files(in: coverage.lost).map(\.id)
  }

  private func files(in ranges: [Range<Int>]) -> [File] {
    files.filter { file in ranges.contains { range in file.parts.contains { $0.overlaps(range) } } }
  }

  /// Decides about a faulty shadow. Its replacement never has fewer good stripes than it has.
  func mend(_ index: UInt32) -> Mend {
    let lacking = coverage.runs.filter { !$0.shadows.contains(Int(index)) }
    let holes = lacking.filter(\.isLost).map(\.stripes)
    if holes.isEmpty { return .write(holes: []) }
    let gainsStripes = holes.count < lacking.count
    switch knowledge[index, default: .unknown] {
    case .unknown: return .wait
    case .mayBeRead: return .write(holes: [])
    case .damaged: return gainsStripes || files(in: holes).isEmpty ? .write(holes: holes) : .wait
    case .holed(let mustMove): return gainsStripes || mustMove ? .write(holes: holes) : .accept
    }
  }
}
