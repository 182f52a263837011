import Base
import Enrollment
import MasterState
import Messages

/// How many shadows of an object are good, and which ones need repair.
struct ObjectHealth: Sendable, Equatable {
  enum Fault: Sendable, Hashable {
    /// The shadow is unreadable, missing or corrupt.
    case bad
    /// The shadow is on a slave that is lost.
    case lost
    /// The shadow is on a slave that an operator is draining.
    case leaving
  }

  /// The threshold r: the number of shadows that restore the object.
  let threshold: Int
  /// Whole shadows that can be read now, including those on slaves that are being drained.
  private(set) var good = 0
  /// Indices of shadows whose slaves do not answer but may come back.
  private(set) var awayIndices: Set<UInt32> = []
  /// Faults by shadow index.
  private(set) var faults: [UInt32: Fault] = [:]
  /// The health of the single stripes; nil if r shadows are whole.
  private(set) var stripes: StripeHealth?
  /// Indices of shadows with holes that repair cannot fill. They count as good.
  private(set) var accepted: Set<UInt32> = []

  init(
    _ places: [ObjectSharing.Place], threshold: Int, availability: (String) -> SlaveAvailability,
    isBad: (ObjectSharing.Place) -> Bool
  ) {
    self.threshold = threshold
    for place in places {
      switch availability(place.slave) {
      case .lost: faults[place.index] = .lost
      case _ where isBad(place): faults[place.index] = .bad
      case .away: awayIndices.insert(place.index)
      case .leaving:
        good += 1
        faults[place.index] = .leaving
      case .good: good += 1
      }
    }
  }

  init(
    _ places: [ObjectSharing.Place], threshold: Int, slaves: SlaveDirectory, bad: BadShadows
  ) {
    let availability = slaves.availability(of: places.map(\.slave))
    self.init(
      places, threshold: threshold, availability: { availability[$0] ?? .lost },
      isBad: { bad.contains($0.name, on: $0.slave) || ShadowName.hasHoles($0.name) })
  }

  /// Judges the object by its stripes from now on.
  mutating func refine(_ stripes: StripeHealth) {
    self.stripes = stripes
    accepted = Set(faults.keys.filter { stripes.mend($0) == .accept })
    for index in accepted { faults[index] = nil }
    good += accepted.count
  }

  var away: Int { awayIndices.count }

  /// How many further losses the object's files survive. If negative, this many good shadows are
  /// missing.
  var margin: Int { stripes?.margin ?? good - threshold }
  /// Whether a file cannot be restored now.
  var isLost: Bool { margin < 0 }
  /// The ids of the files that cannot be restored now.
  var lostFiles: [[UInt8]] { lostFiles(evenWith: []) }
  /// The ids of the files that cannot be restored even if the silent slaves return.
  var filesLostForGood: [[UInt8]] { lostFiles(evenWith: awayIndices) }
  var isWhole: Bool { faults.isEmpty && away == 0 && !isLost }
  /// Whether shadows are missing, not only about to move.
  var hasLosses: Bool { faults.values.contains { $0 != .leaving } }

  func lostFiles(evenWith others: Set<UInt32>) -> [[UInt8]] {
    stripes?.lostFiles(evenWith: others) ?? []
  }

  /// The lost stripes that the replacement of a faulty shadow lacks; nil if the shadow must wait.
  func holes(of index: UInt32) -> [Range<Int>]? {
    guard let stripes else { return [] }
    return if case .write(let holes) = stripes.mend(index) { holes } else { nil }
  }

  /// Indices of the faulty shadows: missing ones first, because moves can wait if slaves run out.
  var repairOrder: [UInt32] {
    faults.sorted {
      ($0.value == .leaving ? 1 : 0, $0.key) < ($1.value == .leaving ? 1 : 0, $1.key)
    }.map(\.key)
  }
}
