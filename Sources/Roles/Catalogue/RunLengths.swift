import Messages
import SiteMessages

/// The run-length coding of an object's places. A series with equal steps takes a few bytes instead
/// of four for each slice.
enum RunLengths {
  static func packed(_ summary: ObjectSummary) -> ObjectSummary {
    var steps = summary
    steps.instanceNumbers = zip(summary.instanceNumbers, [0] + summary.instanceNumbers).map(&-)
    return mapping(steps) { values in
      var runs: [UInt32] = []
      for value in values.prefix(3 * ObjectLimits.files) {
        if runs.last == value { runs[runs.count - 2] += 1 } else { runs += [1, value] }
      }
      return runs
    }
  }

  static func unpacked(_ packed: ObjectSummary) -> ObjectSummary {
    var summary = mapping(packed) { runs in
      var values: [UInt32] = []
      for at in stride(from: 1, to: runs.count, by: 2) {
        values += repeatElement(
          runs[at], count: min(Int(runs[at - 1]), 3 * ObjectLimits.files - values.count))
      }
      return values
    }
    for at in summary.instanceNumbers.indices.dropFirst() {
      summary.instanceNumbers[at] &+= summary.instanceNumbers[at - 1]
    }
    return summary
  }

  private static func mapping(_ summary: ObjectSummary, _ change: ([UInt32]) -> [UInt32])
    -> ObjectSummary
  {
    let places = summary.places.map {
      SlicePlaces(
        slices: $0.slices, normals: change($0.normals), positions: change($0.positions),
        repetitions: change($0.repetitions))
    }
    return ObjectSummary(instanceNumbers: change(summary.instanceNumbers), places: places)
  }
}
