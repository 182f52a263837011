/// Parallel slices of one size, arranged as one or several volumes.
package struct VolumeStack: Sendable {
  /// All slices of the stack, without copies.
  package let slices: [VolumeSlice]
  /// The complete volumes, as indices into `slices`, each along the normal.
  package private(set) var volumes: [[Int]] = []
  /// The columns and rows of a slice.
  package let size: SIMD2<Int>
  package let isColour: Bool
  package let isLocalizer: Bool
  /// The first voxel of each slice of a volume. It is empty if the slices have no positions.
  package private(set) var positions: [PatientVector] = []
  /// The steps to the next column and row, if the slices have positions.
  package private(set) var planeSteps: [PatientVector] = []
  /// The step to the next slice, or nil if no step is true for all slices. A tilt shears it.
  package private(set) var sliceStep: PatientVector?
  /// Why there is no `sliceStep`, or an empty text.
  package private(set) var problem = ""
  /// The slices that are missing, or that cannot be assigned to a volume.
  package private(set) var faults: [String] = []
  /// What a user should know about a stack that can be used.
  package private(set) var remarks: [String] = []
  /// The facts in which the volumes can differ.
  package private(set) var facts: [Repetition.Fact] = []

  private static let maximumFaults = 10

  var isSound: Bool { faults.isEmpty && (problem.isEmpty || positions.count == 1) }

  /// Creates one volume of slices that have no common geometry, in their given order.
  init(unplaced slices: [VolumeSlice], _ files: [VolumeFile], problem: String) {
    self.init(slices: slices, file: files[slices[0].file])
    volumes = [Array(slices.indices)]
    self.problem = problem
  }

  /// - Parameter given: slices with parallel planes, by their instance and frame numbers.
  init(_ given: [VolumeSlice], _ files: [VolumeFile]) {
    let copies = Self.copies(among: given, files)
    self.init(
      slices: given.indices.filter { !copies.contains($0) }.map { given[$0] },
      file: files[given[0].file])
    if let first = copies.min() {
      remarks.append(
        "\(copies.count) \(copies.count == 1 ? "slice is a copy" : "slices are copies") and left "
          + "out, such as \(files.name(of: given[first]))")
    }
    let levels = SliceLevels(slices).slices.map { $0.sorted() }
    let sorter = VolumeSorter(slices, levels: levels, files)
    volumes = sorter.volumes
    facts = sorter.facts
    if slices.contains(where: { files[$0.file].scales[$0.scale].ignoresMapping }) {
      remarks.append("the values have the files' rescale, not their Real World Value Mapping")
    }
    faults = Array((gaps(in: levels, files) + sorter.faults).prefix(Self.maximumFaults))
    place(levels)
  }

  private init(slices: [VolumeSlice], file: VolumeFile) {
    self.slices = slices
    size = file.sliceSize
    isColour = file.isColour
    isLocalizer = file.isLocalizer
  }

  /// Returns the slices that repeat the pixels, the position and the facts of an earlier one.
  private static func copies(among slices: [VolumeSlice], _ files: [VolumeFile]) -> Set<Int> {
    struct Key: Hashable {
      let place: [Int?]
      let repetition: Repetition
    }
    let levels = SliceLevels(slices).slices.map { $0.sorted() }
    func copies(withEqualNumbers: Bool) -> Set<Int> {
      var found: Set<Int> = []
      for level in levels where level.count > 1 {
        var first: [Key: ValueScale] = [:]
        for at in level {
          let slice = slices[at]
          let file = files[slice.file]
          let number = withEqualNumbers ? file.instanceNumber : nil
          let key = Key(
            place: [file.content, slice.frame, slice.left, slice.top, number],
            repetition: slice.repetition)
          let scale = file.scales[slice.scale]
          if first.updateValue(scale, forKey: key) == scale { found.insert(at) }
        }
      }
      return found
    }
    func isEven(without copies: Set<Int>) -> Bool {
      Set(levels.map { $0.count { !copies.contains($0) } }).count == 1
    }
    let sure = copies(withEqualNumbers: true)
    let all = copies(withEqualNumbers: false)
    guard sure != all, isEven(without: sure) else { return all }
    // The blank slices of a time series are equal, but no copies.
    let isBlank = Set(slices.map { files[$0.file].content }).count == 1 && levels.count > 1
    return isEven(without: all) && !isBlank ? all : sure
  }

  private func gaps(in levels: [[Int]], _ files: [VolumeFile]) -> [String] {
    let normal = slices[0].plane?.normal ?? .zero
    let firsts = levels.map { slices[$0[0]] }
    let marks = firsts.map {
      SliceGap.Mark(
        millimetres: $0.plane?.corner.dot(normal) ?? 0, number: $0.number,
        thickness: $0.plane?.thickness ?? 0)
    }
    let inner = SliceGap.all(among: marks).prefix(Self.maximumFaults).map {
      "\($0), after \(files.name(of: firsts[$0.after]))"
    }
    guard inner.isEmpty, let stated = files[slices[0].file].statedPositions,
      (1..<1 << 20).contains(stated),
      SliceGap.isNearlyWhole(lacking: stated - levels.count, of: stated)
    else { return inner }
    return [
      "the files state \(stated) slices, but there are \(levels.count); the others lie before "
        + "\(files.name(of: firsts[0])) or after \(files.name(of: firsts[firsts.count - 1]))"
    ]
  }

  private mutating func place(_ levels: [[Int]]) {
    guard let first = slices[levels[0][0]].plane else { return }
    let corners = levels.map { $0.compactMap { slices[$0].plane?.corner } }
    positions = corners.map { $0[0] }
    planeSteps = [first.right, first.down]
    guard levels.count > 1 || first.thickness > 0 else {
      problem = "the only slice states no thickness"
      return
    }
    let span = positions[levels.count - 1] - first.corner
    let step = levels.count > 1 ? span / Double(levels.count - 1) : first.normal * first.thickness
    var worst = (millimetres: 0.0, slice: 0)
    for (at, repeats) in corners.enumerated() {
      let even: PatientVector = first.corner + step * Double(at)
      for corner in repeats where (corner - even).length > worst.millimetres {
        worst = ((corner - even).length, at)
      }
    }
    if worst.millimetres <= min(VolumePlan.tolerance, step.length / 5) {
      sliceStep = step
    } else {
      problem =
        "the slices have gaps or uneven steps; slice \(worst.slice + 1) of \(levels.count) is "
        + "\(worst.millimetres.shortText) mm off"
    }
  }
}

extension [VolumeFile] {
  /// Names a slice in a message.
  package func name(of slice: VolumeSlice) -> String {
    let file = self[slice.file]
    return (file.frames > 1 ? "frame \(slice.frame + 1) of " : "") + "file \(file.name)"
      + (file.instanceNumber.map { " (instance number \($0))" } ?? "")
  }
}
