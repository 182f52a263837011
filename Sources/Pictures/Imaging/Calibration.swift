import Dicom

/// What a distance between pixels of a frame means in millimetres.
package struct Calibration: Sendable, Equatable {
  /// The place at which a spacing holds (PS3.3 10.7.1).
  package enum Place: Sendable {
    case patient
    /// A projection that was corrected for one depth in the patient.
    case calibrated
    case detector
    /// A film or a sheet that was scanned.
    case film
    /// A projection that does not say whether it was corrected.
    case projection
  }

  /// The size of a stored pixel in millimetres.
  package struct Spacing: Sendable, Equatable {
    package let width: Double
    package let height: Double
  }

  /// A part of an ultrasound picture that has a scale of its own, in stored pixels.
  package struct Region: Sendable, Equatable {
    package let columns: Range<Int>
    package let rows: Range<Int>
    /// The spacing, or nil if an axis is a time or a velocity.
    package let spacing: Spacing?
  }

  /// The spacing of the whole frame, or nil if it is not known or differs between ``regions``.
  package private(set) var spacing: Spacing?
  package private(set) var place = Place.patient
  /// If there are regions, only distances within one of them are known.
  package private(set) var regions: [Region] = []

  package static let maximumRegions = 16
}

extension Calibration {
  init(ofSlice spacing: Spacing?) { self.spacing = spacing }

  init(_ attributes: DisplayAttributes) {
    let items = attributes.object.items(DicomTag(0x0018, 0x6011, .sq))
    guard items.isEmpty else {
      regions = Self.regions(items, of: attributes.object)
      let first = regions.first?.spacing
      spacing = regions.allSatisfy { $0.spacing == first } ? first : nil
      return
    }
    let stated = DisplayAttributes.spacings.prefix(3).map { tag -> Spacing? in
      let pair = attributes.numbers(tag)
      guard pair.count == 2, pair[0] > 0, pair[1] > 0 else { return nil }
      return Spacing(width: pair[1], height: pair[0])
    }
    let isCorrected = ["GEOMETRY", "FIDUCIAL"].contains(
      attributes.string(DicomTag(0x0028, 0x0A02, .cs)) ?? "")
    let own = stated[0].flatMap { isCorrected || Self.isTrusted($0, attributes) ? $0 : nil }
    let uncorrected = stated[1] ?? stated[2]
    if let own, attributes.isSlice {
      spacing = own
    } else if let own, isCorrected {
      spacing = own
      place = .calibrated
    } else if let own, let uncorrected, abs(own.width / uncorrected.width - 1) > 0.001 {
      // A Pixel Spacing that differs was corrected (PS3.3 10.7.1.1). No correction makes it larger,
      // but scaling the picture down does.
      spacing = own
      place = own.width < uncorrected.width ? .calibrated : .projection
    } else if let detector = stated[1], let factor = attributes.magnification {
      spacing = Spacing(width: detector.width / factor, height: detector.height / factor)
      place = .calibrated
    } else if let uncorrected {
      spacing = uncorrected
      place = stated[1] == nil ? .film : .detector
    } else if let own {
      spacing = own
      place = attributes.isProjection ? .projection : .patient
    }
  }

  /// Whether a Pixel Spacing that states no calibration was measured.
  private static func isTrusted(_ spacing: Spacing, _ attributes: DisplayAttributes) -> Bool {
    // A screen shot may keep the spacing of the picture that it shows at another scale.
    guard attributes.family != 7 else { return false }
    // Converters write 1 if they know no spacing. Only scanners of slices have such pixels.
    let hasFinePixels =
      ["US", "IVUS", "ES", "XC", "OP", "GM", "SM"].contains(attributes.modality)
      || attributes.isProjection && attributes.modality != "CT"
    return !hasFinePixels || spacing != Spacing(width: 1, height: 1)
  }

  /// Reads the Sequence of Ultrasound Regions (PS3.3 C.8.5.5). Returns none if they do not fit the
  /// picture: it was then scaled or cut, and their spacing may be false.
  private static func regions(_ items: [DataSet], of object: DataSet) -> [Region] {
    let columns = object.integer(.columns) ?? 0
    let rows = object.integer(.rows) ?? 0
    var regions: [Region] = []
    for item in items {
      func number(_ element: UInt16, _ vr: ValueRepresentation) -> Int? {
        item.integer(DicomTag(0x0018, element, vr))
      }
      func span(_ first: UInt16, _ last: UInt16, of count: Int) -> Range<Int>? {
        // Scanners overshoot the edge by a few pixels.
        guard let first = number(first, .ul), let last = number(last, .ul), first <= last,
          (0..<count).contains(first), last <= count + count / 50
        else { return nil }
        return first..<min(last + 1, count)
      }
      let format = number(0x6012, .us)
      let isInCentimetres = [0x6024, 0x6026].allSatisfy { number($0, .us) == 3 }
      // Wave forms, colour bars and text lie over the tissue, and leave its scale as it is.
      if format == 4 || format == 5 || format == 0 && !isInCentimetres { continue }
      guard let across = span(0x6018, 0x601C, of: columns),
        let down = span(0x601A, 0x601E, of: rows),
        regions.count < maximumRegions
      else { return [] }
      var spacing: Spacing?
      if isInCentimetres, let width = item.step(0x602C), let height = item.step(0x602E) {
        spacing = Spacing(width: 10 * width, height: 10 * height)
      }
      regions.append(Region(columns: across, rows: down, spacing: spacing))
    }
    return regions
  }
}

extension DataSet {
  /// Returns the size of a Physical Delta, or nil if it is absent, 0 or no number.
  fileprivate func step(_ element: UInt16) -> Double? {
    guard let bytes = bytes(DicomTag(0x0018, element, .fd)), bytes.count == 8 else { return nil }
    let ordered = isBigEndian ? Array(bytes) : bytes.reversed()
    let value = abs(Double(bitPattern: ordered.reduce(0) { $0 << 8 | UInt64($1) }))
    return value.isNormal ? value : nil
  }
}
