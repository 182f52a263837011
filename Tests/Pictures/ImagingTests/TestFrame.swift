import Testing

/// A synthetic compressed frame of 4 x 3 pixels, from the encoders of imagecodecs and pydicom.
struct TestFrame: CustomTestStringConvertible {
  var syntax: String
  var bytes: [UInt8]

  init(_ syntaxEnding: String, _ text: String) {
    syntax = "1.2.840.10008.1.2." + syntaxEnding
    bytes = JpegFixtures.base64(text)
  }

  var testDescription: String { syntax }

  /// A file with the attributes of `picture`, and this frame or `fragments` as its pixels.
  func file(_ picture: TestDicom = gray, fragments: [[UInt8]]? = nil) -> [UInt8] {
    var picture = picture
    picture.claimedSyntax = syntax
    picture.fragments = fragments ?? [bytes]
    return picture.encoded()
  }

  /// The frame with other bytes at a distance from a marker.
  func writing(_ new: [UInt8], at distance: Int, after marker: UInt8) -> TestFrame {
    var frame = self
    let at = JpegFixtures.offset(of: marker, in: bytes) + distance
    frame.bytes.replaceSubrange(at..<at + new.count, with: new)
    return frame
  }

  static let gray = TestDicom(samples: (0..<12).map { $0 * 5900 })
  static let color = TestDicom(
    bitsAllocated: 8, bitsStored: 8, samplesPerPixel: 3, photometric: "RGB",
    samples: (0..<36).map { $0 * 7 })

  /// These have the samples of `gray`.
  static let losslessGray = [jpegLossless, jpegLS, jpeg2000, htj2k, rle, jp2]
  static let jpegLossless = TestFrame(
    "4.70",
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/wwALEAADAAQBAREA/8QAFgABAQEAAAAAAAAAAAAAAAAADQ8Q/9oACAEBAAEA
    AMuGLhi4ZXDBcMXDFwyuGC4YuGLhn//Z
    """)
  static let jpegLS = TestFrame(
    "4.80",
    """
    /9j/9wALEAADAAQBAREA//gADQH//wASAEMBFABA/9oACAEBAAAAAIAGFwAYXPCoAAAAAAARgABhg8LAAwwDhc3C
    W4QPCwD/2Q==
    """)
  static let jpeg2000 = TestFrame(
    "4.90",
    """
    /0//UQApAAAAAAAEAAAAAwAAAAAAAAAAAAAABAAAAAMAAAAAAAAAAAABDwEB/1IADAAAAAEAAAQEAAH/XAAEQID/
    ZAAlAAFDcmVhdGVkIGJ5IE9wZW5KUEVHIHZlcnNpb24gMi41LjT/kAAKAAAAAAArAAH/k9/4kMgGw9TkBk2CmURT
    KlaYR7g3B5QsMGZ/PY7z/9k=
    """)
  static let htj2k = TestFrame(
    "4.201",
    """
    /0//UQApQAAAAAAEAAAAAwAAAAAAAAAAAAAABAAAAAMAAAAAAAAAAAABDwEB/1AACAACAAAACf9SAAwAAgABAAEE
    BEAB/1wAByCIiIiI/2QAFwABT3BlbkpQSCBWZXIgMC4yNi4zLv+QAAoAAAAAACoAAf+TwAArAP9/vnBJmHTYAoG0
    AMAAKgAWzsL9BAJ0AP/Z
    """)
  static let rle = TestFrame(
    "5",
    """
    AgAAAEAAAABQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAMA
    Fy5FA1xziqEDuM/m/QADAAwYJAMwPEhUA2BseIQA
    """)
  static let jp2 = TestFrame(
    "4.90",
    """
    AAAADGpQICANCocKAAAAFGZ0eXBqcDIgAAAAAGpwMiAAAAAtanAyaAAAABZpaGRyAAAAAwAAAAQAAQ8HAAAAAAAP
    Y29scgEAAAAAABEAAACdanAyY/9P/1EAKQAAAAAABAAAAAMAAAAAAAAAAAAAAAQAAAADAAAAAAAAAAAAAQ8BAf9S
    AAwAAAABAAAEBAAB/1wABECA/2QAJQABQ3JlYXRlZCBieSBPcGVuSlBFRyB2ZXJzaW9uIDIuNS40/5AACgAAAAAA
    KwAB/5Pf+JDIBsPU5AZNgplEUypWmEe4NweULDBmfz2O8//Z
    """)

  /// These have the samples of `color`.
  static let losslessColor = [
    TestFrame(
      "4.70",
      """
      /9j/7gAOQWRvYmUAZAAAAAAA/8MAEQgAAwAEA1IRAEcRAEIRAP/EABYAAQEBAAAAAAAAAAAAAAAAAAUHCP/aAAwD
      UgBHAEIAAQAAz/BoaqqqqqqqqrVKpVFVVVVVVVVapVKoqqqqqqqqr//Z
      """),
    TestFrame(
      "4.80",
      """
      /9j/9wARCAADAAQDAREAAhEAAxEA/9oADAMBAAIAAwAAAgBAEAgAYAKXAClypND+AAADTgAAA05mADGCxREgADGC
      weB0HFitplhgURIA/9k=
      """),
    TestFrame(
      "4.90",
      """
      /0//UQAvAAAAAAAEAAAAAwAAAAAAAAAAAAAABAAAAAMAAAAAAAAAAAADBwEBBwEBBwEB/1IADAAAAAEBAAQEAAH/
      XAAEQED/ZAAlAAFDcmVhdGVkIGJ5IE9wZW5KUEVHIHZlcnNpb24gMi41LjT/kAAKAAAAAAArAAH/k8+0OAcypGlj
      avbusCQiVHN/wPhDAjRQwPhDCOxk/9k=
      """),
    TestFrame(
      "4.201",
      """
      /0//UQAvQAAAAAAEAAAAAwAAAAAAAAAAAAAABAAAAAMAAAAAAAAAAAADBwEBBwEBBwEB/1AACAACAAAAAv9SAAwA
      AgABAQEEBEAB/1wAByBQUFBQ/2QAFwABT3BlbkpQSCBWZXIgMC4yNi4zLv+QAAoAAAAAADQAAf+TwBUAca5J3QCB
      tADAEoBk5iGzAMASgO3uIbMAwBMACP0AAnQAAAD/2Q==
      """),
    TestFrame(
      "5",
      """
      AwAAAEAAAABQAAAAYAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAMA
      FSo/A1RpfpMDqL3S5wADBxwxRgNbcIWaA6/E2e4AAw4jOE0DYneMoQO2y+D1AA==
      """),
  ]

  /// 12 bits, lossy: 0, 300, 600 and so on.
  static let jpegExtended = TestFrame(
    "4.51",
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
    AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQH/wQALDAADAAQBAREA/8QAFAABAAAAAAAAAAAAAAAAAAAADf/EAB8QAAAD
    CQAAAAAAAAAAAAAAAAAJDAgLDRssRkhXaf/aAAgBAQAAPwBIITuMNe0JtKxSIqZEdp91YQmG6gZ96Mj/2Q==
    """)
  /// `color` as subsampled YCbCr.
  static let jpegBaseline = TestFrame(
    "4.50",
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
    AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQH/2wBDAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
    AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQH/wAARCAADAAQDASIAAhEBAxEB/8QAFQABAQAAAAAAAAAAAAAAAAAA
    AAn/xAAgEAABAQgDAAAAAAAAAAAAAAAACQQFBgcIFyhCRVNl/8QAFAEBAAAAAAAAAAAAAAAAAAAABv/EABQRAQAA
    AAAAAAAAAAAAAAAAAAD/2gAMAwEAAhEDEQA/AL3UzJZp7Whh7FGVe/HvPoZvUAAoH3//2Q==
    """)
}
