import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct CleanPictureTests {
  private let name = Array("MILLER".utf8)
  private let picture = GrayImage(
    width: 3, height: 2, bitsPerSample: 8, samples: [0, 50, 100, 150, 200, 250])
  /// It turns the picture by a quarter.
  private var exif: [UInt8] {
    [73, 73, 42, 0, 8, 0, 0, 0, 1, 0, 18, 1, 3, 0, 1, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0] + name
  }

  private func check(_ file: [UInt8]) throws {
    let clean = try #require(CleanPicture(file))
    #expect(clean.file.firstRange(of: name) == nil)
    #expect(Remainder.apply(try #require(clean.remainder(of: file)), to: clean.file) == file)
    let shown = try PictureFile(clean.file).frame(0).shown
    #expect(try shown == PictureFile(file).frame(0).shown && shown.width == 2)
  }

  @Test func aPNGLosesItsTextsAndKeepsItsOrientation() throws {
    let plain = PngEncoder.encode(picture)
    var file = Array(plain[..<33])
    for (type, content) in [("tEXt", name), ("eXIf", exif), ("prIv", name)] {
      file.append(content.count, width: 4, bigEndian: true)
      file += Array(type.utf8) + content
      file += [0, 0, 0, 0]
    }
    file += plain[33...]
    try check(file + name)
    #expect(CleanPicture(plain)?.file == plain)
  }

  @Test(arguments: [0, 2]) func aJPEGDoesTooWithOrWithoutItsEnd(cut: Int) throws {
    let plain = JpegEncoder.encode(ShownImage(picture), quality: 90)
    let contents: [(UInt8, [UInt8])] = [
      (0xFE, name), (0xE1, Array("Exif\0\0".utf8) + exif), (0xED, name),
    ]
    var file = Array(plain[..<2])
    for (marker, content) in contents {
      file += [0xFF, marker, 0, UInt8(content.count + 2)]
      file += content
    }
    file += plain[2...].dropLast(cut)
    try check(cut == 0 ? file + name : file)
  }
}
