/// A vector in millimetres towards the patient's left, back and head.
package typealias PatientVector = SIMD3<Double>

/// A frame of a file, or a tile of a frame, with all that decides its place in a volume.
package struct VolumeSlice: Sendable {
  /// The place of a slice in the patient (PS3.3 C.7.6.2.1.1).
  struct Plane: Sendable {
    /// The centre of the first pixel.
    var corner: PatientVector
    /// The step to the next column.
    let right: PatientVector
    /// The step to the next row.
    let down: PatientVector
    let thickness: Double

    var normal: PatientVector {
      let product = PatientVector(
        right.y * down.z - right.z * down.y, right.z * down.x - right.x * down.z,
        right.x * down.y - right.y * down.x)
      return product / product.length
    }
  }

  /// The index of the slice's file in the series.
  package let file: Int
  /// The index of the frame in its file, from 0.
  package let frame: Int
  /// The first column of the slice in its frame. It is 0 except in a tile.
  package var left = 0
  /// The first row of the slice in its frame.
  package var top = 0
  /// The index of the slice's scale among those of its file.
  package let scale: Int
  package let repetition: Repetition
  var plane: Plane?
  /// The number that counts the slices of a volume, if one does.
  var number: Int?
}

/// What the header of a DICOM file says about its slices.
package struct VolumeFile: Sendable {
  package struct Defect: Error, Sendable, CustomStringConvertible {
    package let description: String
  }

  /// The name of the file in messages.
  let name: String
  /// A number that only files with equal pixel data share.
  let content: Int
  let instanceNumber: Int?
  let isMagneticResonance: Bool
  let isLocalizer: Bool
  /// Whether the file has functional groups. A series can have its slices in both forms.
  let isEnhanced: Bool
  let isColour: Bool
  /// The number of positions in the series, if the file states it reliably.
  let statedPositions: Int?
  /// Why the slices have no planes, if they have none.
  private(set) var problem = "not each frame has its own position, orientation and spacing"
  package let columns: Int
  package let rows: Int
  package let frames: Int
  /// The size of a slice, which is smaller than the frame if that has tiles.
  package let sliceSize: SIMD2<Int>
  package let bitsAllocated: Int
  package let bitsStored: Int
  package let isSigned: Bool
  /// Whether the pixel data are uncompressed integers in little endian, with one sample a pixel.
  package let isPlain: Bool
  package private(set) var scales: [ValueScale] = []
  package private(set) var slices: [VolumeSlice] = []

  /// The most slices of a series.
  package static let maximumSlices = 200_000
  private static let measures = DicomTag(0x0028, 0x9110, .sq)
  private static let sliceSpacing = DicomTag(0x0018, 0x0088, .ds)
  /// The most values in all tables of a file.
  private static let maximumTableValues = 1 << 20

  /// - Parameter index: the index of the file in its series.
  package init(_ object: DicomObject, index: Int, name: String, content: Int) throws(Defect) {
    let set = object.dataSet
    guard let columns = set.integer(.columns), let rows = set.integer(.rows),
      (1...65_535).contains(columns), (1...65_535).contains(rows),
      let pixels = set.omittedPixels ?? set.elements.last(where: \.tag.isPixelData)?.tag
    else { throw Defect(description: "it has no pixels, or their size is not stated") }
    frames = max(1, set.integer(.numberOfFrames) ?? 1)
    guard frames <= Self.maximumSlices, [0, frames].contains(set.items(.frameGroups).count) else {
      throw Defect(description: "it does not describe each of its \(frames) frames")
    }
    self.name = name
    self.content = content
    self.columns = columns
    self.rows = rows
    instanceNumber = set.integer(.instanceNumber)
    isEnhanced = !set.items(.frameGroups).isEmpty
    isMagneticResonance = set.string(.modality) == "MR"
    isLocalizer = Exclusion(imageType: set.string(.imageType) ?? "", modality: "") == .localizer
    let ofPhilips = PrivateBlocks(set).numbers(.philips, 0x18, .sl).first
    statedPositions =
      set.string(.modality) == "PT"
      ? set.integer(DicomTag(0x0054, 0x0081, .us)) : ofPhilips.flatMap { Int(exactly: $0) }
    isColour =
      set.integer(.samplesPerPixel) ?? 1 > 1
      || set.string(.photometricInterpretation)?.uppercased().hasPrefix("MONO") == false
    bitsAllocated = set.integer(.bitsAllocated) ?? 0
    bitsStored = set.integer(.bitsStored) ?? bitsAllocated
    isSigned = set.integer(.pixelRepresentation) == 1
    isPlain =
      pixels == .pixelData && !isColour && [8, 16, 32].contains(bitsAllocated)
      && (1...bitsAllocated).contains(bitsStored)
      && [TransferSyntax.implicitLittleEndian, TransferSyntax.explicitLittleEndian].contains(
        object.transferSyntax)
    let grid = frames == 1 ? TileGrid(set) : nil
    sliceSize = SIMD2(columns / (grid?.across ?? 1), rows / (grid?.down ?? 1))
    let siemens = SiemensHeader.numbers(in: set)
    try readFrames(of: set, index: index, siemens: siemens)
    if let grid {
      split(by: grid, set, normal: PatientVector(three: siemens["SliceNormalVector"] ?? []))
    } else if set.isMarkedAsMosaic {
      problem = "the mosaic does not state its number of slices"
      for at in slices.indices { slices[at].plane = nil }
    } else if frames > 1, set.items(.frameGroups).isEmpty {
      spreadFrames(of: set)
    }
  }

  private mutating func readFrames(of set: DataSet, index: Int, siemens: [String: [Double]])
    throws(Defect)
  {
    let ofFile = PrivateBlocks(set)
    var tableValues = 0
    for frame in 0..<frames {
      let attributes = FrameAttributes(of: set, frame: frame)
      if attributes.own == nil, let first = slices.first {
        slices.append(
          VolumeSlice(file: index, frame: frame, scale: 0, repetition: first.repetition))
        continue
      }
      let blocks = attributes.privateBlocks(besides: ofFile)
      let hasOwnScale = [ValueScale.transformation, ValueScale.mappings].contains {
        attributes.own?[$0] != nil
      }
      if scales.last?.pieces[0].table.isEmpty != false || hasOwnScale {
        let scale = ValueScale(attributes, blocks)
        tableValues += scale.pieces.reduce(0) { $0 + $1.table.count }
        guard tableValues <= Self.maximumTableValues else {
          throw Defect(description: "its tables of values are too large")
        }
        if scale != scales.last { scales.append(scale) }
      }
      let inStack = attributes.numbers(DicomTag(0x0020, 0x9057, .ul), in: .frameContent).first
      slices.append(
        VolumeSlice(
          file: index, frame: frame, scale: scales.count - 1,
          repetition: Repetition(attributes, blocks, siemens: siemens),
          plane: Self.plane(of: attributes),
          number: frames == 1
            ? instanceNumber : inStack.flatMap { Int32(exactly: $0) }.map(Int.init)))
    }
  }

  private static func plane(of frame: FrameAttributes) -> VolumeSlice.Plane? {
    // A screen shot may keep the spacing of the picture that it shows at another scale.
    if DicomUID.storageFamily(of: frame.set.string(.classUID) ?? "") == 7 { return nil }
    // Nuclear medicine states the plane for its detector.
    let detector = frame.set.items(DicomTag(0x0054, 0x0022, .sq)).first
    let source = frame.cosines.isEmpty ? detector.map { FrameAttributes(of: $0, frame: 0) } : frame
    let spacing = frame.numbers(DicomTag(0x0028, 0x0030, .ds), in: measures)
    guard let cosines = source?.cosines, cosines.count == 6,
      let corner = PatientVector(three: source?.corner ?? []),
      let right = PatientVector(three: Array(cosines[..<3])),
      let down = PatientVector(three: Array(cosines[3...])),
      spacing.count == 2, spacing.allSatisfy((1e-6...1e6).contains),
      [right.dot(right) - 1, down.dot(down) - 1, right.dot(down)].allSatisfy({ abs($0) <= 0.01 })
    else { return nil }
    let thickness = frame.numbers(DicomTag(0x0018, 0x0050, .ds), in: measures).first ?? 0
    return VolumeSlice.Plane(
      corner: corner, right: right * spacing[1], down: down * spacing[0],
      thickness: (0...1e6).contains(thickness) ? thickness : 0)
  }

  /// Places the frames of a file that states only the position of the first one.
  private mutating func spreadFrames(of set: DataSet) {
    // PS3.3 C.8.8.3.2: the offsets of a dose grid are relative, or absolute for axial ones.
    let stated = set.bytes(DicomTag(0x3004, 0x000C, .ds))?.numbers(as: .ds, isBigEndian: false)
    var offsets = stated ?? []
    // PS3.3 C.8.4.15: the sign of the spacing says on which side the further slices of SPECT lie.
    if set.string(.imageType)?.split(separator: "\\").contains(where: { $0.hasPrefix("RECON") })
      == true, set.string(.modality) == "NM", let step = set.numbers(Self.sliceSpacing).first
    {
      offsets = set.numbers(DicomTag(0x0054, 0x0080, .us), limit: frames).map { $0 * step }
    }
    let isPlaced = offsets.count == frames && offsets.allSatisfy { abs($0) < 1e6 }
    let first = isPlaced ? slices[0].plane : nil
    for at in slices.indices {
      slices[at].plane = first
      slices[at].number = at
      if let first { slices[at].plane?.corner += first.normal * (offsets[at] - offsets[0]) }
    }
  }

  /// Replaces the only frame by its tiles.
  ///
  /// - Parameter normal: the direction in which the tiles of Siemens follow each other.
  private mutating func split(by grid: TileGrid, _ set: DataSet, normal: PatientVector?) {
    let whole = slices[0]
    var planes = [VolumeSlice.Plane?](repeating: nil, count: grid.tiles)
    if !set.isMarkedAsMosaic {
      let items = PrivateBlocks(set).items(.unitedImaging, 0x51)
      for (at, item) in items.enumerated() where items.count == grid.tiles {
        var placed = set
        placed[.position] = item[.position]
        planes[at] = Self.plane(of: FrameAttributes(of: placed, frame: 0))
      }
    } else if let plane = whole.plane, let normal, abs(normal.dot(plane.normal)) > 0.9,
      case let step = abs(set.numbers(Self.sliceSpacing).first ?? plane.thickness),
      (1e-6...1e6).contains(step)
    {
      // The stated corner is that of a whole frame around the centre of the first tile.
      var first = plane
      first.corner += plane.right * (Double(columns - sliceSize.x) / 2)
      first.corner += plane.down * (Double(rows - sliceSize.y) / 2)
      let along = plane.normal * (normal.dot(plane.normal) < 0 ? -step : step)
      for at in planes.indices {
        planes[at] = first
        planes[at]?.corner += along * Double(at)
      }
    }
    problem = "the mosaic does not state the direction and the spacing of its slices"
    slices = planes.enumerated().map { at, plane in
      var tile = whole
      tile.left = at % grid.across * sliceSize.x
      tile.top = at / grid.across * sliceSize.y
      tile.plane = plane
      tile.number = at
      return tile
    }
  }
}

extension SIMD3<Double> {
  /// Returns nil unless there are three numbers of a size that a scanner can have.
  fileprivate init?(three numbers: [Double]) {
    guard numbers.count == 3, numbers.allSatisfy({ abs($0) < 1e6 }) else { return nil }
    self.init(numbers)
  }

  var length: Double { dot(self).squareRoot() }

  func dot(_ other: Self) -> Double { (self * other).sum() }
}
