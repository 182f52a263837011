/// What a frame states that can tell it from other frames at the same position.
package struct Repetition: Sendable, Hashable {
  package enum Fact: String, Sendable, CaseIterable {
    case part
    case echoNumber = "echo_number"
    case echoTime = "echo_time"
    case bValue = "b_value"
    case gradient
    case temporalPosition = "temporal_position"
    case acquisitionNumber = "acquisition_number"
    case imageType = "image_type"
    case spinLabel = "spin_label"
    case inversionTime = "inversion_time"
    case repetitionTime = "repetition_time"
    case flipAngle = "flip_angle"
    case triggerTime = "trigger_time"
    case frameTime = "frame_time"
    case kilovolts
    case kernel
    case stack
    case philipsVolume = "philips_volume"
    case philipsPhase = "philips_phase"
    case dimension1, dimension2, dimension3, dimension4, dimension5, dimension6

    /// The facts that mean something to a user. The others only number the volumes.
    package static let described = Array(allCases.prefix { $0 != .stack })
    fileprivate static let dimensions = Array(allCases.drop { $0 != .dimension1 })
  }

  package enum Value: Sendable, Hashable {
    case number(Double)
    case numbers([Double])
    case text(String)
  }

  package private(set) var facts: [Fact: Value] = [:]
  /// The time of day of the acquisition.
  private(set) var seconds: Double?
  /// The timer of GE. It is all that tells a later volume with equal pixels from a copy.
  private var timer: Double?

  /// The parts of a complex MR image, in the order of their volumes.
  static let parts = ["magnitude", "phase", "real", "imaginary"]

  /// Each fact that is a standard number, with its attributes: the group and the element of the
  /// functional group, and the tag.
  private static let standard: [(Fact, [(UInt16, UInt16, DicomTag)])] = [
    (.echoNumber, [(0x0018, 0x9114, .echoNumber)]),
    (
      .echoTime,
      [(0x0018, 0x9114, DicomTag(0x18, 0x9082, .fd)), (0x0018, 0x9114, DicomTag(0x18, 0x81, .ds))]
    ),
    (.bValue, [(0x0018, 0x9117, DicomTag(0x0018, 0x9087, .fd))]),
    (
      .temporalPosition,
      [(0x0020, 0x9111, DicomTag(0x0020, 0x9128, .ul)), (0x0020, 0x9111, .temporalPosition)]
    ),
    (
      .acquisitionNumber,
      [(0x0020, 0x9111, DicomTag(0x0020, 0x9156, .us)), (0x0020, 0x9111, .acquisitionNumber)]
    ),
    (
      .inversionTime,
      [(0x0018, 0x9115, DicomTag(0x18, 0x9079, .fd)), (0x0018, 0x9115, DicomTag(0x18, 0x82, .ds))]
    ),
    (.repetitionTime, [(0x0018, 0x9112, DicomTag(0x0018, 0x0080, .ds))]),
    (.flipAngle, [(0x0018, 0x9112, DicomTag(0x0018, 0x1314, .ds))]),
    (
      .triggerTime,
      [
        (0x0018, 0x9118, DicomTag(0x20, 0x9153, .fd)),
        (0x0018, 0x9118, DicomTag(0x18, 0x1060, .ds)),
      ]
    ),
    (.frameTime, [(0x0020, 0x9111, DicomTag(0x0054, 0x1300, .ds))]),
    (.kilovolts, [(0x0018, 0x9325, DicomTag(0x0018, 0x0060, .ds))]),
  ]
  /// The functional groups with a Frame Type: of MR, CT, PET and parametric maps.
  private static let frameTypes = [
    DicomTag(0x0018, 0x9226, .sq), DicomTag(0x0018, 0x9329, .sq), DicomTag(0x0018, 0x9751, .sq),
    DicomTag(0x0040, 0x9092, .sq),
  ]

  /// - Parameter siemens: the numbers in the file's header of Siemens.
  init(_ frame: FrameAttributes, _ blocks: PrivateBlocks, siemens: [String: [Double]]) {
    for (fact, sources) in Self.standard {
      let stated = sources.lazy.compactMap { frame.numbers($2, in: DicomTag($0, $1, .sq)).first }
      note(fact, stated.first)
    }
    let typed = Self.frameTypes.lazy.compactMap { frame.items($0).first }.first
    let type = typed?.string(DicomTag(0x0008, 0x9007, .cs)) ?? frame.set.string(.imageType)
    facts[.imageType] = type.map(Value.text)
    if frame.set.string(.modality) == "MR" {
      let component = (typed ?? frame.set).string(DicomTag(0x0008, 0x9208, .cs)) ?? ""
      let ofGE = blocks.numbers(.geParameters, 0x2F, .ss).first.flatMap { UInt32(exactly: $0) }
      let part =
        SlicePlace.complexParts[component[...]] ?? SlicePlace.complexPart(inImageType: type) ?? ofGE
      facts[.part] = .text(Self.parts[Int(part ?? 0) % Self.parts.count])
      noteDiffusion(frame, blocks, siemens)
    }
    let context = frame.string(DicomTag(0x0018, 0x9257, .cs), in: DicomTag(0x0018, 0x9251, .sq))
    facts[.spinLabel] = (context ?? blocks.string(.philipsMR5, 0x29)).map(Value.text)
    facts[.kernel] = frame.string(DicomTag(0x0018, 0x1210, .sh), in: DicomTag(0x0018, 0x9314, .sq))
      .map(Value.text)
    facts[.stack] = frame.string(DicomTag(0x0020, 0x9056, .sh), in: .frameContent).map(Value.text)
    note(.philipsVolume, blocks.numbers(.philipsMR6, 0x96, .is).first)
    note(.philipsPhase, blocks.numbers(.philips, 0x08, .is).first)
    let indices = frame.numbers(DicomTag(0x0020, 0x9157, .ul), in: .frameContent)
    for (fact, index) in zip(Fact.dimensions, indices) { note(fact, index) }
    timer = blocks.numbers(.geRelations, 0x5E, .ds).first
    let moment = frame.string(DicomTag(0x0018, 0x9074, .dt), in: .frameContent)?.dropFirst(8)
    seconds = Self.seconds(moment ?? frame.set.string(DicomTag(0x0008, 0x0032, .tm))?[...] ?? "")
  }

  func number(_ fact: Fact) -> Double? {
    switch facts[fact] {
    case .number(let number): number
    case .text(let text) where fact == .part: Self.parts.firstIndex(of: text).map(Double.init)
    case .text(let text) where fact == .spinLabel: text == "LABEL" ? 1 : 0
    default: nil
    }
  }

  private mutating func note(_ fact: Fact, _ number: Double?) {
    facts[fact] = number.map(Value.number)
  }

  private mutating func noteDiffusion(
    _ frame: FrameAttributes, _ blocks: PrivateBlocks, _ siemens: [String: [Double]]
  ) {
    let comment = frame.set.string(DicomTag(0x0020, 0x4000, .lt)) ?? ""
    let ofCanon =
      SafePrivate.isDiffusionComment(comment)
      ? comment.dropFirst(2).split { "(,) ".contains($0) }.compactMap { Double($0) } : []
    // GE adds multiples of a billion to some b values.
    let ofGE = blocks.numbers(.geParameters, 0x39, .is).map {
      $0.truncatingRemainder(dividingBy: 1e9)
    }
    let values = [
      blocks.numbers(.siemens, 0x0C, .is), siemens["B_value"] ?? [], ofGE,
      blocks.numbers(.philips, 0x03, .fl), blocks.numbers(.unitedImaging, 0x09, .fd), ofCanon,
    ]
    note(.bValue, number(.bValue) ?? values.lazy.compactMap(\.first).first)
    let holders = frame.holders(DicomTag(0x0018, 0x9117, .sq))
    let nested = holders.compactMap { $0.items(DicomTag(0x0018, 0x9076, .sq)).first }
    var gradients = (nested + holders).map { $0.reals(DicomTag(0x0018, 0x9089, .fd)) }
    gradients += [
      blocks.numbers(.siemens, 0x0E, .fd), siemens["DiffusionGradientDirection"] ?? [],
      (0xBB...0xBD).flatMap { blocks.numbers(.geAcquisition, $0, .ds) },
      (0xB0...0xB2).flatMap { blocks.numbers(.philipsMR1, $0, .fl) },
      blocks.numbers(.unitedImaging, 0x37, .fd), Array(ofCanon.dropFirst()),
    ]
    // Other sequences use these attributes of GE for other things.
    guard number(.bValue) ?? 0 > 0 else { return }
    facts[.gradient] = gradients.first { $0.count == 3 }.map(Value.numbers)
  }

  /// Parses HHMMSS with its fraction, which an offset from UTC may follow.
  private static func seconds(_ text: Substring) -> Double? {
    let time = text.prefix { $0 != "+" && $0 != "-" }.filter { $0 != ":" }
    guard let hours = UInt8(time.prefix(2)), let minutes = UInt8(time.dropFirst(2).prefix(2)),
      let seconds = Double(time.dropFirst(4)), (0...61).contains(seconds)
    else { return nil }
    return 3600 * Double(hours) + 60 * Double(minutes) + seconds
  }
}
