import Base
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
  /// Shadows that can be read now, including those on slaves that are being drained.
  private(set) var good = 0
  /// Indices of shadows whose slaves do not answer but may come back.
  private(set) var awayIndices: Set<UInt32> = []
  /// Faults by shadow index.
  private(set) var faults: [UInt32: Fault] = [:]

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
      isBad: { bad.contains($0.name, on: $0.slave) })
  }

  var away: Int { awayIndices.count }

  /// How many further losses the object survives. If negative, this many good shadows are missing.
  var margin: Int { good - threshold }
  /// Whether the object cannot be rebuilt now.
  var isLost: Bool { margin < 0 }
  /// Whether the object cannot be rebuilt even if the silent slaves return.
  var isLostForGood: Bool { margin + away < 0 }
  var isWhole: Bool { faults.isEmpty && away == 0 }
  /// Whether shadows are missing, not only about to move.
  var hasLosses: Bool { faults.values.contains { $0 != .leaving } }

  /// Indices of the faulty shadows: missing ones first, because moves can wait if slaves run out.
  var repairOrder: [UInt32] {
    faults.sorted {
      ($0.value == .leaving ? 1 : 0, $0.key) < ($1.value == .leaving ? 1 : 0, $1.key)
    }.map(\.key)
  }
}
