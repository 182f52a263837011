import Base
import Dicom
import Imaging

/// Files as scanners, research tools and attackers write them.
public enum TestFiles {
  /// A CT slice of a new patient. Its values are Hounsfield units plus 1024.
  ///
  /// - Parameter texts: further attributes.
  public static func ct(
    _ samples: [UInt16], width: Int, number: Int, _ texts: [DicomTag: String] = [:]
  ) -> [UInt8] {
    var set = header(width: width, height: samples.count / width, bits: 16, number: number)
    set.set(DicomTag(0x0028, 0x1052, .ds), "-1024")
    set.set(DicomTag(0x0028, 0x1053, .ds), "1")
    for (tag, text) in texts { set.set(tag, text) }
    set.set(.pixelData, bytes: samples.withUnsafeBytes { Array($0) })
    return set.file()
  }

  /// An axial CT series with slices 2 mm apart, in each of which a disc has another size.
  public static func series(_ count: Int, number: Int = 1, _ texts: [DicomTag: String] = [:])
    -> [[UInt8]]
  {
    (0..<count).map { slice in
      let samples = (0..<64 * 64).map { (at: Int) -> UInt16 in
        let x = at % 64 - 20 - 7 * number % 24
        let y = at / 64 - 32
        let isInside = x * x + y * y < 30 + 700 * slice / count
        return UInt16(at * (number + 6) % 61) + (isInside ? 1100 : 800)
      }
      let own: [DicomTag: String] = [
        .instanceUID: "1.4.\(number).\(slice)", .instanceNumber: "\(slice + 1)",
        DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(2 * slice)",
        DicomTag(0x0020, 0x0037, .ds): "1\\0\\0\\0\\1\\0",
      ]
      return ct(samples, width: 64, number: number, own.merging(texts) { $1 })
    }
  }

  /// A CT volume in one file. Its frames are squares.
  public static func ct(frames: [[UInt16]], side: Int, number: Int) -> [UInt8] {
    var set = header(width: side, height: side, bits: 16, number: number)
    set.set(.numberOfFrames, frames.count)
    set.set(.pixelData, bytes: frames.flatMap { $0.withUnsafeBytes { Array($0) } })
    return set.file()
  }

  /// Valid JPEG 2000 with 15 empty frames of 8,000 x 8,000 pixels.
  public static func bomb(number: Int) -> [UInt8] {
    jpeg2000(side: 8000, frames: 15, blockStyle: 0, packet: [0], number: number)
  }

  /// HTJ2K with a block whose bytes fail an assertion of OpenJPEG 2.5.0.
  public static func crashing(number: Int) -> [UInt8] {
    let packet: [UInt8] = [0xE7, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 7, 0]
    return jpeg2000(side: 8, frames: 1, blockStyle: 0x40, packet: packet, number: number)
  }

  /// A volume of NIfTI-1 whose slices are 8-bit squares.
  public static func nifti(_ slices: [GrayImage]) -> [UInt8] {
    var file = [UInt8](repeating: 0, count: 352)
    func put<Value: BitwiseCopyable>(_ values: [Value], at: Int) {
      values.withUnsafeBytes { file.replaceSubrange(at..<at + $0.count, with: $0) }
    }
    put([348 as Int32], at: 0)
    put([3, slices[0].width, slices[0].height, slices.count, 1, 1, 1, 1].map { Int16($0) }, at: 40)
    put([2, 8] as [Int16], at: 70)
    put([1, 1, 1, 1, 1, 1, 1, 1, 352] as [Float], at: 76)
    put(Array("n+1".utf8), at: 344)
    return file + slices.flatMap { $0.reducedTo8Bits.samples.map { UInt8($0) } }
  }

  public static func tiff(_ image: GrayImage) -> [UInt8] {
    let fields = [
      (256, image.width), (257, image.height), (258, 8), (259, 1), (262, 1), (273, 110),
      (278, image.height), (279, image.samples.count),
    ]
    let words =
      [0x4949, 42, 8, 0, fields.count] + fields.flatMap { [$0, 3, 1, 0, $1, 0] } + [0, 0]
    return words.map { UInt16($0) }.withUnsafeBytes { Array($0) }
      + image.reducedTo8Bits.samples.map { UInt8($0) }
  }

  private static func header(width: Int, height: Int, bits: Int, number: Int) -> DataSet {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.2", .instanceUID: "1.4.\(number)", .modality: "CT",
      .patientID: "ID-\(number)", .studyUID: "1.2.\(number)", .seriesUID: "1.3.\(number)",
      .bodyPart: "ABDOMEN", .photometricInterpretation: "MONOCHROME2",
    ])
    let numbers: [DicomTag: Int] = [
      .samplesPerPixel: 1, .rows: height, .columns: width, .bitsAllocated: bits, .bitsStored: bits,
      .highBit: bits - 1, .pixelRepresentation: 0,
    ]
    for (tag, value) in numbers { set.set(tag, value) }
    return set
  }

  /// Each frame has one tile, one resolution and one packet.
  private static func jpeg2000(
    side: Int, frames: Int, blockStyle: UInt8, packet: [UInt8], number: Int
  ) -> [UInt8] {
    var stream: [UInt8] = [0xFF, 0x4F, 0xFF, 0x51, 0, 41, blockStyle, 0]
    for value in [side, side, 0, 0, side, side, 0, 0] { stream.append(bigEndian: UInt32(value)) }
    stream += [0, 1, 7, 1, 1, 0xFF, 0x52, 0, 12, 0, 0, 0, 1, 0, 0, 4, 4, blockStyle, 1]
    stream += [0xFF, 0x5C, 0, 4, 0x40, 0x40, 0xFF, 0x90, 0, 10, 0, 0, 0, 0, 0]
    stream += [UInt8(14 + packet.count), 0, 1, 0xFF, 0x93] + packet + [0xFF, 0xD9]
    var set = header(width: side, height: side, bits: 8, number: number)
    set.set(.numberOfFrames, "\(frames)")
    func item(_ bytes: [UInt8]) -> [UInt8] {
      [0xFE, 0xFF, 0, 0xE0, UInt8(bytes.count), 0, 0, 0] + bytes
    }
    var file = set.file(transferSyntax: "1.2.840.10008.1.2.4.\(blockStyle == 0 ? 90 : 201)")
    file += [0xE0, 0x7F, 0x10, 0, 0x4F, 0x42, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF] + item([])
    for _ in 0..<frames { file += item(stream + (stream.count % 2 == 0 ? [] : [0])) }
    return file + [0xFE, 0xFF, 0xDD, 0xE0, 0, 0, 0, 0]
  }
}
