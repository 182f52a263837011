import Base
import Dicom

/// An invented patient with one MR series, a diagnosis and a report. None has a medical meaning.
public struct PhantomCase: Sendable {
  public static let sliceCount = 5
  private static let sliceMillimetres = 5

  public let accession: String
  public let diagnosis: String
  public let report: String
  private let shown: PhantomClass
  private let seed: UInt64
  private let attributes: KeyValuePairs<DicomTag, String>

  /// Generates the synthetic case of a seed and an index. The class of its lesion alternates with
  /// the index, as in ``Phantom``.
  public init(seed: UInt64, index: Int) {
    shown = Phantom.phantomClass(index: index)
    self.seed = SplitMix64.mixed(seed) ^ UInt64(index)
    var random = SplitMix64(seed: SplitMix64.mixed(self.seed))
    func number(_ range: ClosedRange<UInt64>) -> UInt64 {
      range.lowerBound + random.next() % UInt64(range.count)
    }
    accession = "S\(seed % 1000)-\(1001 + index)"
    attributes = [
      .patientName: "PHANTOM^\(index + 1)", .patientID: "PHANTOM-\(seed % 1000)-\(index + 1)",
      .age: "0\(number(24...82))Y", .sex: number(0...1) == 0 ? "F" : "M", .accession: accession,
      .studyDate: "\(number(2021...2025) * 10_000 + number(1...12) * 100 + number(1...28))",
      .bodyPart: "HEAD", .studyDescription: "MR brain (synthetic)",
      .imageType: "ORIGINAL\\PRIMARY\\OTHER",
      .seriesDescription: shown == .noLesion ? "T1" : "T1 with contrast",
    ]
    let lesion = PhantomAnatomy(shown: shown, seed: self.seed).lesion
    // The picture is 240 mm wide, and has the patient's left on its right.
    let size = Int(lesion.radius * 230)
    let side = lesion.x > 0 ? "left" : "right"
    let finding: String
    (diagnosis, finding) =
      switch shown {
      case .roundLesion:
        (
          "meningioma",
          "Smooth mass of \(size) mm at the \(side) convexity, with uniform enhancement."
        )
      case .ringLesion:
        (
          "glioma",
          "Lesion of \(size) mm in the \(side) hemisphere, with ring enhancement and oedema."
        )
      case .midlineLesion: ("pituitary adenoma", "Enhancing mass of \(size) mm in the sella.")
      case .noLesion: ("normal", "No mass. The ventricles have a normal size.")
      }
    report = "\(finding) No haemorrhage. This is a synthetic case."
  }

  /// Generates one slice of the synthetic case as a DICOM file with 12 bits.
  /// - Parameter slice: the index of the slice, from 0.
  public func file(slice: Int, side: Int = Phantom.defaultSide) -> [UInt8] {
    var set = DataSet([.instanceNumber: "\(slice + 1)"])
    // The single phantom with this seed has another patient, so it must have another study.
    PhantomHeader.complete(&set, side: side, seed: ~seed)
    for (tag, text) in attributes { set.set(tag, text) }
    set.set(.instanceUID, DicomUID.derived(from: sha256(Array("\(seed) \(slice)".utf8))))
    let place = slice * Self.sliceMillimetres
    let isCoronal = shown == .roundLesion
    set.set(DicomTag(0x0020, 0x0032, .ds), isCoronal ? "0\\\(place)\\0" : "0\\0\\\(place)")
    if isCoronal { set.set(DicomTag(0x0020, 0x0037, .ds), "1\\0\\0\\0\\0\\-1") }
    let height = 0.4 * Double(slice - Self.sliceCount / 2)
    let values = PhantomAnatomy(shown: shown, seed: seed, height: height).render(side: side)
    set.set(DicomTag(0x7FE0, 0x0010, .ow), bytes: values.withUnsafeBytes { [UInt8]($0) })
    return set.file()
  }
}
