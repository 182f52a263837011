import Glibc

/// The range of displayed values (PS3.3 C.11.2.1).
package struct Window: Sendable, Equatable {
  /// The VOI LUT Function, which leads from black to white within a window.
  package enum Function: String, Sendable {
    case linear = "LINEAR"
    case exact = "LINEAR_EXACT"
    case sigmoid = "SIGMOID"
  }

  package var center: Double
  package var width: Double
  package var function = Function.exact

  /// The function from values to grey, or nil if the window has no width.
  var display: (@Sendable (Double) -> Double)? {
    guard width > 0 else { return nil }
    switch function {
    case .sigmoid: return { 1 / (1 + exp(-4 * ($0 - center) / width)) }
    case .exact: return { ($0 - center) / width + 0.5 }
    case .linear where width < 1: return nil
    case .linear where width == 1: return { $0 <= center - 0.5 ? 0 : 1 }
    case .linear: return { ($0 - (center - 0.5)) / (width - 1) + 0.5 }
    }
  }
}

/// A window that a reader has asked for.
package struct ChosenWindow: Sendable {
  private let center: Double
  private let width: Double
  private let function: Window.Function?

  /// Returns nil unless the numbers are finite, and the width is positive.
  ///
  /// - Parameter function: nil for the function of the frame's own window.
  package init?(center: Double, width: Double, function: Window.Function? = nil) {
    guard center.isFinite, width.isFinite, width > 0 else { return nil }
    self.center = center
    self.width = width
    self.function = function
  }

  /// Returns the window that takes the place of a frame's own one.
  func replacing(_ own: Window) -> Window {
    let wanted = function ?? own.function
    // The standard defines LINEAR only for widths from 1.
    return Window(
      center: center, width: width, function: wanted == .linear && width < 1 ? .exact : wanted)
  }
}
