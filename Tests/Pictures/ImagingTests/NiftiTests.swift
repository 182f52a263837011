import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct NiftiTests {
  private let picture = TestNifti(sizes: [48, 40], voxels: TestPicture.samples.map(Double.init))

  @Test(arguments: [1, 2], [false, true])
  func eachVersionOrderAndTypeGivesThePicture(version: Int, isBigEndian: Bool) {
    var file = picture
    file.version = version
    file.isBigEndian = isBigEndian
    for type in [(2, 1), (4, 2), (512, 2), (8, 4), (768, 4), (1024, 8), (16, 4), (64, 8)] {
      file.type = type
      TestPicture.expectSeen(in: file.encoded(), "type \(type)")
    }
    file.voxels[5] = .nan
    file.voxels[6] = .infinity
    let bytes = file.encoded()
    TestPicture.expectSeen(in: gzip(bytes), "gzip")
    TestPicture.expectSeen(in: gzip(Array(bytes[..<99])) + gzip(Array(bytes[99...])), "members")
  }

  @Test func colourStaysColour() throws {
    let file = TestNifti(sizes: [2, 1], type: (128, 1), voxels: [255, 0, 0, 1, 2, 3])
    #expect(try PictureFile(file.encoded()).frame(0).shown.samples == [255, 0, 0, 1, 2, 3])
  }

  @Test func framesAreTheSlicesOfTheFirstVolume() throws {
    var file = picture
    file.sizes = [48, 40, 2, 3]
    file.voxels = (0..<6).flatMap { $0 == 1 ? picture.voxels : picture.voxels.reversed() }
    for bytes in [file.encoded(), gzip(file.encoded())] {
      #expect(try PictureFile(bytes).frameCount == 2)
      TestPicture.expectSeen(in: bytes)
    }
  }

  /// The axes of the world point to the right, to the front and to the head.
  @Test func slicesAreShownAsRadiologistsExpect() {
    let planes: [(name: String, right: [Double], down: [Double], normal: [Double])] = [
      ("axial", [-1, 0, 0], [0, -1, 0], [0, 0, 1]),
      ("coronal", [-1, 0, 0], [0, 0, -1], [0, 1, 0]),
      ("sagittal", [0, -1, 0], [0, 0, -1], [1, 0, 0]),
    ]
    for (name, right, down, normal) in planes {
      // The first axis runs up the picture, and the second to its right.
      var file = picture
      file.sizes = [40, 48]
      file.sform = (0..<3).map { [-down[$0], right[$0], normal[$0]] }
      file.voxels = (0..<1_920).map { (at: Int) in picture.voxels[(39 - at % 40) * 48 + at / 40] }
      TestPicture.expectSeen(in: file.encoded(), "\(name)")
    }
  }

  @Test func thickSlicesStaySlicesAndPixelsBecomeSquare() throws {
    let file = TestNifti(sizes: [2, 3, 4], spacings: [5, 1, 2])
    let opened = try PictureFile(file.encoded())
    let image = try opened.frame(0).measured
    #expect(opened.frameCount == 2 && image.width == 3 && image.height == 8)
  }

  @Test func hounsfieldUnitsGiveThePictureOfTheirDicomFile() throws {
    var dicom = TestDicom(modality: "CT", rows: 40, columns: 48, intercept: "-1024")
    dicom.samples = TestPicture.samples.map { $0 < 60 ? $0 : 900 + $0 }
    var file = picture
    file.voxels = dicom.samples.map(Double.init)
    file.slope = 1
    file.intercept = -1_024
    #expect(
      try ImageDecoder.decode(file.encoded()).image == ImageDecoder.decode(dicom.encoded()).image)
    let phase = (-4_096..<4_096).map(Double.init)
    #expect(!Hounsfield.isEvident(in: phase) && !Hounsfield.isEvident(in: phase.map { $0 / 4 }))
  }

  @Test func aHeaderThatLiesIsRefused() {
    func error(_ change: (inout TestNifti) -> Void) -> [ImageError?] {
      var file = TestNifti()
      change(&file)
      return [refusal(file.encoded()), refusal(gzip(file.encoded()))]
    }
    let lies: [(ImageError, (inout TestNifti) -> Void)] = [
      (.truncated, { $0.sizes = [4, 3, 3] }), (.truncated, { $0.sizes = [4, 3, 2, 2] }),
      (.truncated, { $0.sizes = [1_000, 1_000, 200] }), (.truncated, { $0.offset = 400 }),
      (.corrupt("the NIfTI dimensions are invalid"), { $0.sizes = [4, -3, 2] }),
      (.corrupt("the offset of the NIfTI voxels is invalid"), { $0.offset = .nan }),
      (.unsupported("NIfTI voxels that are not real numbers or RGB"), { $0.type.code = 32 }),
      (
        .tooLarge(width: .max, height: .max, frames: .max),
        {
          $0.version = 2
          $0.sizes = [.max, .max, .max]
        }
      ),
    ]
    for (expected, lie) in lies { #expect(error(lie) == [expected, expected]) }
  }

  @Test func gzipIsInflatedOnlyAsFarAsTheLimitsAllow() throws {
    let zeros = gzip([UInt8](repeating: 0, count: 1 << 16))
    #expect(ImageFormat.sniffed(from: zeros) == nil)
    // 2 GiB follow the volume.
    let bomb = gzip(picture.encoded()) + (0..<15).reduce(zeros) { half, _ in half + half }
    TestPicture.expectSeen(in: bomb)
    let limits = ImageLimits(maximumInflatedBytes: 3_000)
    #expect(refusal(bomb, limits: limits) == .tooLarge(width: 48, height: 40, frames: 1))
    var damaged = gzip(picture.encoded())
    damaged[damaged.count - 6] ^= 1
    #expect(refusal(damaged) == .corrupt("the gzip stream is invalid"))
  }

  @Test func flippedBitsOfVersion2NeverCrash() {
    #expect(refusedFlips(of: TestNifti(version: 2).encoded(), limits: .default) > 100)
  }
}
