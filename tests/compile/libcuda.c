/* Stands in for NVIDIA's driver: one GPU that takes memory, code and launches, and executes nothing.
   The compiler's flags give CAPABILITY (75 for 7.5) and RELEASE (12090 for CUDA 12.9). */
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

enum { MAJOR = 75, MINOR = 76 }; /* of CUdevice_attribute */
static int context;
static __thread void *current;

static int succeed(void) { return 0; }

#define GIVES(name, type, value) int name(type *out) { *out = value; return 0; }
#define CREATES(name) GIVES(name, void *, malloc(1))
#define ALLOCATES(name) int name(void **out, size_t size) { *out = calloc(1, size); return 0; }
#define COPIES(name) int name(void *to, void *from, size_t size) { memcpy(to, from, size); return 0; }

int cuInit(void) { return 0; }
GIVES(cuDriverGetVersion, int, RELEASE)
GIVES(cuDeviceGetCount, int, 1)
GIVES(cuDeviceGet, int, 0)
GIVES(cuDeviceGetName, char, 0)
GIVES(cuCtxGetDevice, int, 0)
GIVES(cuCtxGetCurrent, void *, current)
GIVES(cuDevicePrimaryCtxRetain, void *, &context)
GIVES(cuFuncGetAttribute, int, 0)
GIVES(cuKernelGetAttribute, int, 0)
CREATES(cuStreamCreate)
CREATES(cuStreamCreateWithPriority)
CREATES(cuEventCreate)
CREATES(cuLibraryLoadData)
CREATES(cuLibraryGetKernel)
CREATES(cuKernelGetFunction)
ALLOCATES(cuMemAlloc)
ALLOCATES(cuMemHostAlloc)
COPIES(cuMemcpyHtoDAsync)
COPIES(cuMemcpyDtoHAsync)

int cuCtxSetCurrent(void *given) { current = given; return 0; }
int cuCtxPushCurrent(void *given) { current = given; return 0; }
int cuMemGetInfo(size_t *left, size_t *total) { *left = *total = 1 << 30; return 0; }

int cuDeviceGetAttribute(int *out, int attribute) {
    *out = attribute == MAJOR ? CAPABILITY / 10 : attribute == MINOR ? CAPABILITY % 10 : 1;
    return 0;
}

int cuGetProcAddress_v2(const char *name, void **out) {
    void *own = dlsym(dlopen("libcuda.so.1", RTLD_NOW), name);
    *out = own ? own : (void *)succeed;
    return 0;
}
