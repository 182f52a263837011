/// The arrangement of a series as arrays of voxels (docs/use/volumes.md#irregular-series).
package struct VolumePlan: Sendable {
  /// The stacks of the series. The largest one that is no localizer comes first.
  package let stacks: [VolumeStack]

  /// The largest distance in millimetres between a voxel and its place by an affine.
  static let tolerance = 0.1
  /// The most stacks that a slice is compared with, for a series with thousands of orientations.
  private static let comparedStacks = 64
  /// The most stacks into which parallel slices are divided.
  private static let maximumParts = 16

  /// What all slices of a stack share.
  private struct Shape: Hashable {
    let size: SIMD2<Int>
    let isColour: Bool
    let isLocalizer: Bool
    let isEnhanced: Bool
    var right: PatientVector?
    var down: PatientVector?

    func isOfKind(of other: Shape) -> Bool {
      (size, isColour, isLocalizer) == (other.size, other.isColour, other.isLocalizer)
        && isEnhanced == other.isEnhanced
    }

    func fits(_ other: Shape) -> Bool {
      guard isOfKind(of: other),
        let right, let down, let otherRight = other.right, let otherDown = other.down
      else { return false }
      let drift = (right - otherRight).length * Double(size.x)
      return max(drift, (down - otherDown).length * Double(size.y)) <= VolumePlan.tolerance
    }
  }

  /// - Parameter files: the files, each at the index with which it was read.
  package init(_ files: [VolumeFile]) {
    let numbered = files.sorted { $0.instanceNumber ?? 0 < $1.instanceNumber ?? 0 }
    var shapes: [Shape] = []
    var groups: [[VolumeSlice]] = []
    var groupOfShape: [Shape: Int] = [:]
    for file in numbered {
      for slice in file.slices {
        let shape = Shape(
          size: file.sliceSize, isColour: file.isColour, isLocalizer: file.isLocalizer,
          isEnhanced: file.isEnhanced, right: slice.plane?.right, down: slice.plane?.down)
        let known =
          groupOfShape[shape] ?? shapes.prefix(Self.comparedStacks).firstIndex(where: shape.fits)
        if known == nil {
          shapes.append(shape)
          groups.append([])
        }
        groupOfShape[shape] = known ?? groups.count - 1
        groups[known ?? groups.count - 1].append(slice)
      }
    }
    let isTurning =
      groups.count > 1 && groups.allSatisfy { $0.count == 1 && $0[0].plane != nil }
      && shapes.allSatisfy { $0.isOfKind(of: shapes[0]) }
    if isTurning {
      // The views of a rotating projection, or radial slices.
      let problem = "the slices differ in orientation or spacing"
      stacks = [VolumeStack(unplaced: numbered.flatMap(\.slices), files, problem: problem)]
      return
    }
    func rank(_ stack: VolumeStack) -> (Int, Int, Int, Int) {
      (
        stack.isLocalizer ? 0 : 1, stack.slices.count, stack.planeSteps.count,
        stack.size.x * stack.size.y
      )
    }
    stacks = groups.flatMap { Self.stacks(of: $0, files) }.sorted { rank($0) > rank($1) }
  }

  /// Returns one stack of parallel slices, or several if only these are sound.
  private static func stacks(of slices: [VolumeSlice], _ files: [VolumeFile]) -> [VolumeStack] {
    let file = files[slices[0].file]
    guard slices[0].plane != nil else {
      return [VolumeStack(unplaced: slices, files, problem: file.problem)]
    }
    let whole = VolumeStack(slices, files)
    if whole.isSound { return [whole] }
    // The acquisitions of MR are the times of one scan. Those of CT can be scans of their own.
    let facts: [Repetition.Fact] =
      [.stack, .imageType, .kernel] + (file.isMagneticResonance ? [] : [.acquisitionNumber])
    for fact in facts {
      guard let parts = parts(of: slices, by: fact)?.map({ VolumeStack($0, files) }),
        parts.allSatisfy(\.isSound)
      else { continue }
      return parts
    }
    return [whole]
  }

  /// Divides slices by a fact. Values that cover the same positions stay together. Returns nil if
  /// the division would hide that slices are missing.
  private static func parts(of slices: [VolumeSlice], by fact: Repetition.Fact) -> [[VolumeSlice]]?
  {
    var covered: [Repetition.Value?: Set<Int>] = [:]
    for (level, members) in SliceLevels(slices).slices.enumerated() {
      for at in members { covered[slices[at].repetition.facts[fact], default: []].insert(level) }
    }
    let distinct = Set(covered.values)
    guard (2...maximumParts).contains(distinct.count) else { return nil }
    for part in distinct {
      let others = distinct.filter { $0 != part }
      let hasLost = others.contains {
        part.isSubset(of: $0)
          && SliceGap.isNearlyWhole(lacking: $0.count - part.count, of: $0.count)
      }
      // A sequential CT can change its acquisition, its type and its kernel between two slices.
      let overlaps = others.contains { other in
        part.max() ?? 0 >= other.min() ?? 0 && other.max() ?? 0 >= part.min() ?? 0
      }
      let isStray = fact != .acquisitionNumber && distinct.contains { $0.count == 1 }
      if hasLost || fact != .stack && !overlaps && !isStray { return nil }
    }
    let numbers = Array(distinct)
    let partOfValue = covered.mapValues { numbers.firstIndex(of: $0) }
    return Dictionary(grouping: slices.indices) { partOfValue[slices[$0].repetition.facts[fact]] }
      .values.sorted { $0[0] < $1[0] }.map { $0.map { slices[$0] } }
  }
}

extension SliceLevels {
  /// Finds the positions of slices that have parallel planes.
  init(_ slices: [VolumeSlice]) {
    let normal = slices[0].plane?.normal ?? .zero
    // Slices of small animals may be closer to each other than the tolerance.
    self.init(
      depths: slices.map { $0.plane?.corner.dot(normal) ?? 0 },
      tolerance: min(VolumePlan.tolerance, (slices[0].plane?.right.length ?? 1) / 10))
  }
}
