import Dicom
import Imaging
import Messages
import SiteMessages

/// The picture or the values of a frame as a reader sends them, with what a viewer needs.
struct FramePreview {
  let image: ShownImage
  let display: FrameDisplay

  init(of frame: Frame, for request: ReaderRequest) {
    var display = FrameDisplay(of: frame)
    let whole: ShownImage
    if request.withValues {
      let values = (request.throughTable ? frame.tableOutput : nil) ?? frame.values
      display.describe(values)
      whole = values.image
    } else if request.isUncovered {
      whole = frame.shown
    } else {
      let functions: [WindowFunction: Window.Function] = [
        .linear: .linear, .linearExact: .exact, .sigmoid: .sigmoid,
      ]
      whole = frame.presented(
        through: ChosenWindow(
          center: Double(bitPattern: request.windowCenter),
          width: Double(bitPattern: request.windowWidth),
          function: functions[request.windowFunction]))
    }
    image = whole.limited(to: Int(request.previewSide))
    self.display = display
  }
}

/// Returns a thousand times the number, or 0 for "unknown" if that does not fit.
private func thousandths(_ number: Double) -> UInt32 {
  UInt32(exactly: (1000 * number).rounded()) ?? 0
}

extension FrameDisplay {
  fileprivate init(of frame: Frame) {
    let notes = frame.notes
    let calibration = notes.calibration
    self.init(
      right: notes.right, down: notes.down, frameMicroseconds: thousandths(notes.frameMilliseconds))
    if let spacing = calibration.spacing {
      widthMicrometres = thousandths(spacing.width * Double(frame.storedWidth))
      heightMicrometres = thousandths(spacing.height * Double(frame.storedHeight))
    }
    let place: SpacingPlace =
      switch calibration.place {
      case .patient: .patient
      case .calibrated: .calibrated
      case .detector: .detector
      case .film: .film
      case .projection: .projection
      }
    isMagnified = [.detector, .film, .projection].contains(place)
    let scale = frame.pixelScale
    let regions = calibration.regions.map { region in
      let columns = Double(region.columns.count)
      let rows = Double(region.rows.count)
      let box = [
        Double(region.columns.lowerBound) * scale.x, Double(region.rows.lowerBound) * scale.y,
        columns * scale.x, rows * scale.y,
      ]
      return FrameRegion(
        box: box.map(\.bitPattern),
        widthMicrometres: thousandths(columns * (region.spacing?.width ?? 0)),
        heightMicrometres: thousandths(rows * (region.spacing?.height ?? 0)))
    }
    layout = FrameLayout(
      spacingPlace: place, regions: regions, mosaicTiles: UInt32(notes.mosaic?.tiles ?? 0),
      mosaicAcross: UInt32(notes.mosaic?.across ?? 0), mosaicDown: UInt32(notes.mosaic?.down ?? 0))
    shutter = notes.shutter.map { shutter in
      FrameShutter(
        outlines: shutter.outlines.map { ShutterOutline(corners: $0.map(\.bitPattern)) },
        circle: shutter.circle.map(\.bitPattern), grey: UInt32(shutter.grey))
    }
  }

  fileprivate mutating func describe(_ values: ValueImage) {
    slope = values.slope.bitPattern
    intercept = values.intercept.bitPattern
    windowCenter = values.window.center.bitPattern
    windowWidth = values.window.width.bitPattern
    windowFunction =
      switch values.window.function {
      case .linear: .linear
      case .exact: .linearExact
      case .sigmoid: .sigmoid
      }
    inverted = values.isInverted
    hounsfield = values.isHounsfield
    isTableOutput = values.isTableOutput
    padding = values.padding.map {
      FramePadding(
        least: $0.values.lowerBound.bitPattern, greatest: $0.values.upperBound.bitPattern,
        isOnlyAtEnds: $0.isOnlyAtEnds)
    }
  }

  /// A copy without the parts that no viewer can use. A reader's reply is not trusted, and these
  /// parts go into a header of HTTP.
  var checked: FrameDisplay {
    func areFinite(_ bits: [UInt64]) -> Bool { bits.allSatisfy { Double(bitPattern: $0).isFinite } }
    var result = self
    if !areFinite([slope, intercept, windowCenter, windowWidth]) {
      result = FrameDisplay(
        slope: 1.0.bitPattern, windowCenter: 32_768.0.bitPattern, windowWidth: 65_536.0.bitPattern)
    }
    if [right, down].contains(where: { $0.utf8.count > 3 || !$0.allSatisfy("APRLHF".contains) }) {
      result.right = ""
      result.down = ""
    }
    if let padding, !areFinite([padding.least, padding.greatest]) { result.padding = nil }
    if let shutter {
      let corners = shutter.outlines.map(\.corners)
      let isUsable =
        corners.count <= 2 && [0, 3].contains(shutter.circle.count) && areFinite(shutter.circle)
        && corners.allSatisfy { $0.count <= 2 * DisplayShutter.maximumCorners && areFinite($0) }
      if !isUsable { result.shutter = nil }
    }
    if let layout {
      let isUsable =
        layout.regions.count <= Calibration.maximumRegions
        && layout.regions.allSatisfy { $0.box.count == 4 && areFinite($0.box) }
        && max(layout.mosaicAcross, layout.mosaicDown) <= 32
        && layout.mosaicTiles <= layout.mosaicAcross * layout.mosaicDown
      if !isUsable {
        result.layout = nil
        result.widthMicrometres = 0
        result.heightMicrometres = 0
      }
    }
    return result
  }
}
