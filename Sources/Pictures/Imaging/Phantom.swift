import Base
import Dicom

/// The content of a synthetic slice. The classes imitate those of a brain-tumour data set
/// (meningioma, glioma, pituitary tumour, no tumour) in plane, framing and contrast, so that a
/// network trained on such data distinguishes them. They contain no patient data and have no
/// medical meaning.
public enum PhantomClass: String, Sendable, Equatable, CaseIterable {
  /// A bright, smooth mass at the inside of the skull, in a coronal slice.
  case roundLesion = "round-lesion"
  /// A ragged bright ring with a dark core and dark surroundings, in one hemisphere of a dim
  /// horizontal slice.
  case ringLesion = "ring-lesion"
  /// A small bright mass in the middle of a horizontal slice through the eyes and the base of the
  /// brain.
  case midlineLesion = "midline-lesion"
  /// A horizontal slice without a lesion, which has a high contrast and fills the picture.
  case noLesion = "no-lesion"
}

/// A synthetic brain-like slice with its class.
public struct PhantomSlice: Sendable, Equatable {
  /// The class of the synthetic slice: the raw value of its ``PhantomClass``.
  public let classLabel: String
  /// The slice's picture, with 16 bits. All values are multiples of 65535/4095, so 12 bits store
  /// them exactly.
  public let image: GrayImage
}

/// Synthetic brain-like slices for demonstrations and tests, generated from a seed.
///
/// The same (seed, index) gives the same pixels on every machine, because only integer hashes and
/// correctly rounded arithmetic are used. Slices of a class share their anatomy. Pose, contrast,
/// lesion and noise are random.
public enum Phantom {
  public static let defaultSide = 256

  /// Returns the class of the synthetic slice with this index, from 0. The four classes take turns
  /// in the order of `PhantomClass.allCases`.
  public static func phantomClass(index: Int) -> PhantomClass {
    precondition(index >= 0, "slices count from 0: \(index)")
    return PhantomClass.allCases[index % PhantomClass.allCases.count]
  }

  /// Generates the synthetic slice of a seed and an index, with `side` x `side` pixels.
  public static func slice(seed: UInt64, index: Int, side: Int = defaultSide) -> PhantomSlice {
    let shown = phantomClass(index: index)
    let values = values12(seed: seed, index: index, side: side)
    let samples = values.map { UInt16((Int($0) * 65_535 + 2_047) / 4_095) }
    return PhantomSlice(
      classLabel: shown.rawValue,
      image: GrayImage(width: side, height: side, bitsPerSample: 16, samples: samples))
  }

  /// Generates the synthetic slice of a seed and an index as an 8-bit grey PNG file.
  public static func pngFile(seed: UInt64, index: Int, side: Int = defaultSide) -> [UInt8] {
    PngEncoder.encode(slice(seed: seed, index: index, side: side).image.reducedTo8Bits)
  }

  /// Generates a synthetic slice as a 12-bit MR DICOM file. Its window displays exactly the picture
  /// of ``slice(seed:index:side:)``. Each slice has its own invented patient.
  public static func dicomFile(seed: UInt64, index: Int, side: Int = defaultSide) -> [UInt8] {
    let number = String(seed, radix: 16, uppercase: true)
    var set = DataSet([
      .patientName: "PHANTOM^SEED \(number)", .patientID: "PHANTOM-\(number)-\(index)",
      .seriesDescription: "synthetic brain phantom", .instanceNumber: "\(index + 1)",
      DicomTag(0x0020, 0x4000, .lt): "synthetic phantom: \(phantomClass(index: index).rawValue)",
    ])
    PhantomHeader.complete(&set, side: side, seed: SplitMix64.mixed(seed) ^ UInt64(index))
    let pixels = values12(seed: seed, index: index, side: side).withUnsafeBytes { [UInt8]($0) }
    set.set(DicomTag(0x7FE0, 0x0010, .ow), bytes: pixels)
    return set.file()
  }

  /// Returns the file format of the synthetic slice with this index. PNG and DICOM alternate such
  /// that every class occurs in both: 0 PNG, 1 DICOM, 2 PNG, 3 DICOM, 4 DICOM, 5 PNG, ...
  public static func format(index: Int) -> ImageFormat {
    precondition(index >= 0, "slices count from 0: \(index)")
    return (index + index / PhantomClass.allCases.count) % 2 == 0 ? .png : .dicom
  }

  /// Generates the synthetic slice of a seed and an index as a PNG or DICOM file, as
  /// ``format(index:)`` decides. The file has a name such as `phantom-0005-ring-lesion.png`.
  public static func file(
    seed: UInt64, index: Int, side: Int = defaultSide
  ) -> (name: String, bytes: [UInt8]) {
    let digits = String(index)
    let padded = String(repeating: "0", count: max(0, 4 - digits.count)) + digits
    let stem = "phantom-\(padded)-\(phantomClass(index: index).rawValue)"
    return format(index: index) == .png
      ? (stem + ".png", pngFile(seed: seed, index: index, side: side))
      : (stem + ".dcm", dicomFile(seed: seed, index: index, side: side))
  }

  /// Renders a slice as `side * side` values in 0...4095.
  private static func values12(seed: UInt64, index: Int, side: Int) -> [UInt16] {
    precondition((16...4_096).contains(side), "phantoms are 16 to 4096 pixels a side: \(side)")
    let anatomy = PhantomAnatomy(
      shown: phantomClass(index: index), seed: SplitMix64.mixed(seed) ^ UInt64(index))
    return anatomy.render(side: side)
  }
}
