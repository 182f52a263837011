import ImageOwner
import OwnerTestSupport

@testable import OwnerCore
@testable import OwnerPixels

extension ImageOwner {
  var checker: PixelChecker { feature(PixelFeature.self).checker }
}
